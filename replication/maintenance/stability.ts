/**
 * Decides when background tasks may act: which entries are stable, which node is in charge, and how
 * often a shard is checked.
 *
 * An entry is stable once all replicas and all committed cursors have seen it. A replica whose
 * heartbeat has the same digest as this node needs no request. The others are asked for their state
 * vectors.
 */
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { covers, EMPTY_VECTOR, join, meet,
  type StateVector } from '../../engine/base/state-vector.js'
import { decodeCursor } from '../../engine/cursor.js'
import type { Timer, Timers } from '../../engine/ports.js'
import { groupRenewalMs, intervals, regionAnswerMs } from '../../engine/timing.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { Roster } from '../groups/roster.js'
import type { Coverage } from '../peers/peer-client.js'

/**
 * The regions that share the cache. Each counts like a replica (replication/regions/regions.ts).
 */
export interface OtherRegions {
  /**
   * Whether this region performs writer compactions and makes writer summaries. Doing so in several
   * regions would only cost copies.
   */
  readonly leads: boolean
  /** Their incarnations that may write again. */
  readonly lives: readonly number[]
  readonly pins: Pick<TombstonePins, 'isPinned'>
  /** Lowers these vectors to what every other region has seen. It never rejects. */
  seenByAll(
    group: number,
    here: ReadonlyMap<number, StateVector>
  ): Promise<Map<number, StateVector>>
  /** The positions of their consumer groups. */
  positionsIn(shard: number): StateVector[]
}

export interface StabilityParts {
  readonly shards: ShardSet
  readonly held: HeldGroups
  readonly peers: CachePeers
  readonly coverage: Coverage
  readonly roster: Pick<Roster, 'absent' | 'areAllInView'>
  readonly regions?: OtherRegions | undefined
}

export class Stability {
  readonly #context: CacheContext
  readonly #parts: StabilityParts
  /** By placement group and consumer group: its last use, and when it was first found overdue. */
  readonly #overdue = new Map<number, Map<string, { usedAt: number, sinceMs: number }>>()

  constructor (context: CacheContext, parts: StabilityParts) {
    this.#context = context
    this.#parts = parts
  }

  /**
   * For each shard, the state vector that every replica has seen. The result is empty unless the
   * configured number of replicas is present and all are ready. Fewer suffice if no other node is
   * known.
   * @param areAllHere whether no other node is expected
   */
  async seenByReplicas (
    group: number,
    page: readonly number[],
    areAllHere = this.#parts.roster.areAllInView
  ): Promise<Map<number, StateVector>> {
    const { shape, self } = this.#context
    const { held, shards, peers, coverage } = this.#parts
    const replicas = areAllHere ? held.owners(group).length : shape.replicas
    const peerReplicas = peers.all().filter(peer => peers.groupAt(peer, group) !== undefined)
    const isSettled = peerReplicas.every(peer => peers.groupAt(peer, group)?.phase === 'ready')
    if (
      !isSettled || held.owners(group).length < replicas || peerReplicas.length + 1 < replicas ||
      !held.owners(group).includes(self.id)
    ) return new Map()
    const seen = new Map<number, StateVector>(
      page.map(shard => [shard, new Map(shards.known(shard))])
    )
    const root = shards.root(group)
    for (const replica of peerReplicas) {
      // Its heartbeat said that it has seen all that is here.
      if (peers.groupAt(replica, group)?.root === root) continue
      const theirs = await coverage.vectors(replica.id, page)
      for (const [shard, mine] of seen) {
        seen.set(shard, this.#seenByBoth(shard, mine, theirs.get(shard) ?? EMPTY_VECTOR))
      }
    }
    return this.#parts.regions === undefined ? seen : this.#parts.regions.seenByAll(group, seen)
  }

  /**
   * For each shard, what this node or any other replica has. @throws whatever Coverage.vectors
   * throws
   */
  async seenByAnyReplica (
    group: number,
    page: readonly number[]
  ): Promise<Map<number, StateVector>> {
    const { shards, peers, coverage } = this.#parts
    const seen = new Map<number, StateVector>(
      page.map(shard => [shard, new Map(shards.known(shard))])
    )
    for (const replica of peers.all().filter(peer => peers.groupAt(peer, group) !== undefined)) {
      const theirs = await coverage.vectors(replica.id, page)
      for (const [shard, mine] of seen) {
        seen.set(shard, join(mine, theirs.get(shard) ?? EMPTY_VECTOR))
      }
    }
    return seen
  }

  /**
   * Returns an empty vector while the peer has seen entries that are missing here. Its tombstones
   * may hide some of those, and such an entry may still be on its way to this node in its original
   * form.
   */
  #seenByBoth (shard: number, mine: StateVector, theirs: StateVector): StateVector {
    return covers(this.#parts.shards.known(shard), theirs)
      ? meet(mine, theirs)
      : EMPTY_VECTOR
  }

  seenByConsumers (shard: number, stable: StateVector): StateVector {
    return this.ofConsumers(shard).reduce(meet, stable)
  }

  /** The positions of the consumer groups that tombstones wait for. */
  ofConsumers (shard: number): StateVector[] {
    return this.#positions(shard, this.abandonedIn(this.#context.topology.groupOf(shard)))
  }

  /**
   * The consumer groups that tombstones no longer wait for (SPEC C21), according to the timestamps
   * of consumer-groups.ts. A group must be overdue in two checks.
   */
  abandonedIn (group: number): Set<string> {
    const { timing, membership, ports: { clock } } = this.#context
    const nowMs = clock.monotonicMs()
    const agoMs = timing.consumerGroupAbandonedMs + groupRenewalMs(timing)
    const before = (membership.time.nowMs() - agoMs) * VERSION_UNITS_PER_MS
    const overdue = [...this.#parts.shards.cursors.usesOf(group)]
      .filter(([, { usedAt }]) => usedAt > 0 && usedAt < before)
      .map(([name, { usedAt }]) => {
        const known = this.#overdue.get(group)?.get(name)
        return [name, known?.usedAt === usedAt ? known : { usedAt, sinceMs: nowMs }] as const
      })
    this.#overdue.set(group, new Map(overdue))
    // Consumers could not report while no node ran, and a clock may have jumped.
    const sinceMs = nowMs - Math.min(timing.consumerGroupAbandonedMs, intervals.maxAliveMs * 2)
    return new Set(overdue.filter(([, seen]) => seen.sinceMs <= sinceMs).map(([name]) => name))
  }

  /**
   * Lowers `stable` to the positions of the consumer groups, for retiring incarnations from the
   * state vector. A consumer group that has not read a retired incarnation to its end must start
   * over. If too many incarnations are waiting, the groups that lag most are no longer waited for.
   */
  retirable (shard: number, stable: StateVector): StateVector {
    const { maxWaitingIncarnations: most } = this.#context.limits
    const incarnations = [...this.#parts.shards.stateVector(shard)]
    const lagsFar = (position: StateVector): boolean =>
      incarnations.filter(([incarnation, end]) => (position.get(incarnation) ?? 0) < end).length >
      most / 2
    return [...this.#positions(shard), ...this.#parts.regions?.positionsIn(shard) ?? []]
      .filter(it => incarnations.length <= most || !lagsFar(it))
      .reduce(meet, stable)
  }

  #positions (shard: number, leftOut?: ReadonlySet<string>): StateVector[] {
    return this.groupPositions(shard).filter(([name]) => leftOut?.has(name) !== true)
      .map(([, position]) => position)
  }

  /** The committed positions of all consumer groups that have not expired. */
  groupPositions (shard: number): Array<[consumerGroup: string, position: StateVector]> {
    return this.#parts.shards.cursors.of([shard]).flatMap(([, consumerGroup, bytes]) => {
      const { seen, retired, isForgotten } = decodeCursor(bytes, shard, this.#context.limits)
      return isForgotten === true ? [] : [[consumerGroup, join(seen, retired)]]
    })
  }

  /**
   * Incarnations that may write again, as far as this node knows. One that is missed here returns
   * to the state vector with its next write.
   */
  inUse (shard: number): Set<number> {
    const own = this.#parts.shards.incarnationOf(shard)
    const far = this.#parts.regions?.lives ?? []
    return new Set([own, ...far,
      ...[...this.#context.membership.members.values()].map(({ incarnation }) => incarnation)])
  }
}

/* Which node performs time-driven writes, such as expiry, and when it may. */

export interface FirstOwnerParts {
  readonly held: HeldGroups
  readonly peers: CachePeers
  readonly roster: Pick<Roster, 'absent'>
}

/**
 * Whether this node is the first ready owner. An owner that is still fetching lacks data.
 * @param goesFirst selects owners that take precedence over the others
 */
export function isFirstOwner (
  { self, membership: { members } }: CacheContext,
  { held, peers }: FirstOwnerParts,
  group: number,
  goesFirst?: (owner: string) => boolean
): boolean {
  if (held.phase(group) !== 'ready') return false
  const owners = held.owners(group)
  const isReady = (owner: string): boolean =>
    owner === self.id || peers.groupAt(members.get(owner), group)?.phase === 'ready'
  const first = (goesFirst && owners.find(owner => isReady(owner) && goesFirst(owner))) ??
    owners.find(isReady)
  return first === undefined || first === self.id
}

/** Whether this node has seen no other clock, while a node that it knew may come back (SPEC T3). */
export function hasOwnTimeOnly (
  { membership }: CacheContext,
  { roster }: FirstOwnerParts
): boolean {
  return !membership.time.isShared && roster.absent.length > 0
}

/*
 * Shards whose tombstones are pinned, because they are being transferred in blocks to or from
 * another region (SPEC R53). If either side purges a tombstone meanwhile, even a stable one, the
 * transfer may restart (SPEC R28). On a narrow link that would happen every time, and the shard
 * would never arrive.
 *
 * A shard stays pinned for at most MAX_PURGE_DELAY_MS at a stretch, whatever is requested.
 */

/**
 * The longest that purging waits for a transfer between regions: six times the default
 * tombstoneMinAgeMs.
 */
export const MAX_PURGE_DELAY_MS = 3_600_000

export class TombstonePins {
  readonly #context: Pick<CacheContext, 'ports' | 'timing'>
  /**
   * By shard, the time of the last request for blocks, and of the first check that found it pinned.
   */
  readonly #served = new Map<number, { askedMs: number, sinceMs?: number }>()

  constructor (context: Pick<CacheContext, 'ports' | 'timing'>) {
    this.#context = context
  }

  askedFor (shard: number): void {
    const askedMs = this.#context.ports.clock.monotonicMs()
    this.#served.set(shard, { ...this.#served.get(shard), askedMs })
  }

  followSplit (): void {
    this.#served.clear()
  }

  /** Call it once per round of the collector. @returns whether the shard is pinned in this round */
  isPinned (shard: number): boolean {
    const { ports, timing } = this.#context
    const [served, nowMs] = [this.#served.get(shard), ports.clock.monotonicMs()]
    if (served === undefined) return false
    served.sinceMs ??= nowMs
    const isPinned = nowMs - served.askedMs <= regionAnswerMs(timing) &&
      nowMs - served.sinceMs < MAX_PURGE_DELAY_MS
    if (!isPinned) this.#served.delete(shard)
    return isPinned
  }
}

/*
 * Backoff for cold shards. Maintenance loads a cold shard if its metadata indicates possible work.
 * If a consumer group or a replica blocks that work, the metadata indicates it again in every
 * round. So the number of rounds between two loads doubles, until no work is left.
 */

/** About an hour, by default. */
const MAX_ROUNDS = 64

export class ColdShardBackoff {
  /** By shard, the number of consecutive rounds in which its metadata indicated work. */
  readonly #rounds = new Map<number, number>()

  /** Call it once per round. */
  isDue (shard: number, mayHaveWork: boolean): boolean {
    if (!mayHaveWork) {
      this.#rounds.delete(shard)
      return false
    }
    const rounds = (this.#rounds.get(shard) ?? 0) + 1
    this.#rounds.set(shard, rounds)
    return Number.isInteger(Math.log2(rounds)) || rounds % MAX_ROUNDS === 0
  }
}

/*
 * Repeats a background task, with a pause between the end of one round and the start of the next.
 */

export class PeriodicTask {
  #timer: Timer | undefined
  #isClosed = false

  /** @param round must not reject */
  constructor (timers: Timers, pauseMs: number, round: () => Promise<void>) {
    const schedule = (): void => {
      if (!this.#isClosed) this.#timer = timers.after(pauseMs, () => void round().then(schedule))
    }
    schedule()
  }

  get isClosed (): boolean {
    return this.#isClosed
  }

  close (): void {
    this.#isClosed = true
    this.#timer?.cancel()
  }
}
