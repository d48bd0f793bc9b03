/**
 * The shards that this node must request from one other region, in the placement groups that it
 * forwards, and the nodes to request them from.
 *
 *   no cursor --all digests--> following --offer n + 1--> following
 *                                 |  ^
 *             an offer was missed v  | the changes since its cursor
 *                                behind
 *
 * A cursor is the number of an offer of one incarnation. It is dropped when another incarnation
 * becomes the source, at a split, and whenever this node may have lost data. Cursors are not
 * stored, because state vectors alone decide which entries are sent.
 *
 * Invariant: a shard that changed at the source up to the cursor is dirty, is being requested, or
 * already has that change.
 */
import * as v from '../../engine/checks/schema.js'
import { firstShards, historyWithin, SPLIT,
  type TopologyShape } from '../../engine/topology/topology.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import { decodeOrRefuse } from '../groups/sketches.js'
import { decodeChangedShards, hasShape, RegionOffer, shortDigest, type ChangedShard,
  type RegionShape } from './region-protocol.js'
import type { ForwarderElection } from './region-server.js'

/**
 * How many digests are kept per shard. The other region offers a state back within a batch or two.
 */
const SERVED_STATES = 3

/** Marks a shard that must be requested whatever its local state is. */
export const NO_DIGEST = -1

export interface FollowedGroup {
  readonly group: number
  readonly incarnation: number
  cursor: number | null
  /** By shard, its digest at the source. The longest waiting come first. */
  readonly dirty: Map<number, number>
}

export interface BacklogParts {
  readonly shards: ShardSet
  readonly election: ForwarderElection
  readonly sources: RegionSources
}

export class RegionBacklog {
  readonly #context: CacheContext
  readonly #parts: BacklogParts
  readonly #followed = new Map<number, FollowedGroup>()
  /** By shard, its recent local digests. A source with one of these has nothing new. */
  readonly #served = new Map<number, number[]>()

  constructor (context: CacheContext, parts: BacklogParts) {
    this.#context = context
    this.#parts = parts
  }

  /** Includes groups whose source is silent, because the same incarnation may reappear. */
  get followed (): FollowedGroup[] {
    return [...this.#followed.values()]
  }

  /** Follows the placement groups that this node forwards now, each at its source. */
  check (): void {
    const { election, sources } = this.#parts
    const groups = new Set(election.groups)
    for (const group of this.#followed.keys()) if (!groups.has(group)) this.#followed.delete(group)
    for (const group of groups) {
      const [incarnation, last] = [sources.of(group)?.incarnation, this.#followed.get(group)]
      if (incarnation === undefined || last?.incarnation === incarnation) continue
      this.#followed.set(group, { group, incarnation, cursor: null, dirty: new Map() })
    }
  }

  isCurrent (followed: FollowedGroup): boolean {
    return this.#followed.get(followed.group) === followed &&
      this.#parts.election.forwards(followed.group)
  }

  isBehind ({ group, cursor }: FollowedGroup): boolean {
    return cursor === null || cursor < (this.#parts.sources.of(group)?.number ?? 0)
  }

  offered ({ incarnation, number, changes, bits }: ReceivedOffer): void {
    const named = this.followed.filter(({ group, incarnation: its }) =>
      its === incarnation && ((bits[group >> 3] ?? 0) >> (group & 7) & 1) === 1
    )
    this.#note(named, changes)
    for (const followed of named) if (followed.cursor === number - 1) followed.cursor = number
  }

  /** The source has answered for these groups as of its offer `number`. */
  caughtUp (groups: FollowedGroup[], number: number, changes: readonly ChangedShard[]): void {
    this.#note(groups, changes)
    for (const followed of groups) followed.cursor = Math.max(followed.cursor ?? 0, number)
  }

  #note (groups: readonly FollowedGroup[], changes: readonly ChangedShard[]): void {
    const { topology } = this.#context
    const byGroup = new Map(groups.map(followed => [followed.group, followed.dirty]))
    for (const [shard, digest] of changes) {
      const dirty = topology.includes(shard) ? byGroup.get(topology.groupOf(shard)) : undefined
      if (dirty === undefined || this.has(shard, digest)) continue
      // Offers may be reordered, so of two digests neither is known to be the latest.
      dirty.set(shard, (dirty.get(shard) ?? digest) === digest ? digest : NO_DIGEST)
    }
  }

  /** Whether the shard is, or was, in the state of that digest here. */
  has (shard: number, digest: number): boolean {
    return this.#served.get(shard)?.includes(digest) === true ||
      shortDigest(this.#parts.shards.digest(shard)) === digest
  }

  served (shard: number): void {
    const digest = shortDigest(this.#parts.shards.digest(shard))
    this.#served.set(shard, [digest, ...this.#served.get(shard) ?? []].slice(0, SERVED_STATES))
  }

  /** Invalidates all followed groups, so that pending replies about parent shards are ignored. */
  followSplit (): void {
    this.#followed.clear()
    this.#served.clear()
  }

  /** Call it if this node may have lost data of the placement group. */
  forget (group: number): void {
    this.#followed.delete(group)
    for (const shard of this.#context.topology.shardsOf(group)) this.#served.delete(shard)
  }
}

/*
 * Tracks, from their offers, which node of another region is the source of each placement group. A
 * node stays the source until it gives the group up or falls silent. Otherwise two nodes that both
 * offer it would alternate, and each switch compares all its shards.
 *
 *   silent --an offer--> linked --none for three heartbeats--> silent
 *      `--an offer with other shards, or from a time far ahead--> refused (SPEC R55, R56)
 */

const SILENT_HEARTBEATS = 3

export interface RegionSource {
  readonly incarnation: number
  /** The number of its latest offer. */
  readonly number: number
  readonly bits: Uint8Array
  readonly history: string
  /** On the monotonic clock. */
  readonly silentAtMs: number
}

interface ReceivedOffer extends RegionSource {
  readonly changes: readonly ChangedShard[]
}

export type RegionLinkState =
  | { readonly state: 'linked' | 'silent' }
  | { readonly state: 'refused', readonly detail: string }

/**
 * The cap on the heartbeat interval that an offer states for its sender. An offer is valid for
 * three such intervals.
 */
const MAX_REGION_HEARTBEAT_MS = 120_000

export class RegionSources {
  readonly #context: CacheContext
  readonly #byIncarnation = new Map<number, RegionSource>()
  readonly #incarnationOfGroup = new Map<number, number>()
  #refused: { readonly detail: string, readonly untilMs: number } | undefined

  constructor (context: CacheContext, readonly region: string) {
    this.#context = context
  }

  /** Handles an offer. @returns null if it is refused. @throws EnvelopeError */
  receive (value: unknown): ReceivedOffer | null {
    const { topology: { shape, history }, limits, ports } = this.#context
    const [incarnation, number, theirs, nowMs, heartbeatMs, bits, changes] = decodeOrRefuse(
      'a change notification',
      () => v.parse(RegionOffer, value)
    )
    const silentAtMs = ports.clock.monotonicMs() +
      SILENT_HEARTBEATS * Math.min(heartbeatMs, MAX_REGION_HEARTBEAT_MS)
    const detail = hasShape(shape, theirs)
      ? this.refusalOfTime(nowMs)
      : this.#refusalOfShape(shape, theirs)
    if (detail !== undefined) {
      this.#refused = { detail, untilMs: silentAtMs }
      this.#byIncarnation.delete(incarnation)
      return null
    }
    const own = bits.slice(0, Math.ceil(shape.groups / 8))
    const source = { incarnation, number, silentAtMs, history, bits: own }
    const offer = { ...source, changes: decodeChangedShards(changes, limits) }
    const known = this.#byIncarnation.get(incarnation)
    if (known === undefined && this.#byIncarnation.size >= limits.maxMembers) return null
    if (known === undefined || known.number < number) this.#byIncarnation.set(incarnation, source)
    return offer
  }

  /** @throws EnvelopeError if the history is invalid */
  #refusalOfShape (here: TopologyShape, [shards, groups, history]: RegionShape): string {
    const [{ cache, limits }, { region }] = [this.#context, this]
    decodeOrRefuse(
      'a change notification',
      () => v.parse(v.nullable(historyWithin(limits)), history)
    )
    const first = firstShards({ shards, history: history ?? undefined })
    const [ours, theirs] = [here.history ?? '', history ?? '']
    if (first !== firstShards(here) || groups !== here.groups) {
      return `cache ${cache} ${
        ours + theirs === '' ? 'has' : 'was created with'
      } ${first} shards ` +
        `in ${groups} placement groups in region ${region}, and ${firstShards(here)} in ` +
        `${here.groups} here. Use the same settings in both regions`
    }
    const counts =
      `cache ${cache} has ${shards} shards in region ${region}, and ${here.shards} here`
    const [shorter, longer] = ours.length < theirs.length ? [ours, theirs] : [theirs, ours]
    if (longer === shorter.padEnd(longer.length, SPLIT)) {
      // A split only doubles.
      const least = Math.min(shards, here.shards)
      const steps = Array.from(
        { length: longer.length - shorter.length },
        (_, n) => least * 2 ** (n + 1)
      )
      return `${counts}. Split it to ${steps.join(', then to ')} ` +
        (shorter === ours ? 'here' : `in region ${region}`)
    }
    return `${counts}, after the splits (s) and merges (m) ${theirs || 'none'} there and ` +
      `${ours || 'none'} here. Both regions need the same splits and merges, in the same ` +
      'order'
  }

  /**
   * Refuses a region whose time is far ahead: it would expire fields early, and its writes would
   * beat all others. A delayed message only makes a region seem behind.
   * @returns the reason, or undefined if its time is acceptable
   */
  refusalOfTime (nowMs: number): string | undefined {
    const { membership, limits: { maxFutureMs } } = this.#context
    return nowMs - membership.time.nowMs() <= maxFutureMs
      ? undefined
      : `the clocks of region ${this.region} are more than ${maxFutureMs} ms ahead of the ` +
        'clocks here. Correct the clocks that are wrong'
  }

  of (group: number): RegionSource | undefined {
    const { ports, topology } = this.#context
    const nowMs = ports.clock.monotonicMs()
    const offers = (source: RegionSource | undefined): boolean =>
      source?.history === topology.history && source.silentAtMs > nowMs &&
      ((source.bits[group >> 3] ?? 0) >> (group & 7) & 1) === 1
    const last = this.#byIncarnation.get(this.#incarnationOfGroup.get(group) ?? -1)
    if (offers(last)) return last
    for (const source of this.#byIncarnation.values()) {
      if (!offers(source)) continue
      this.#incarnationOfGroup.set(group, source.incarnation)
      return source
    }
    return undefined
  }

  has (incarnation: number): boolean {
    return this.#byIncarnation.has(incarnation)
  }

  /** Forgets the nodes that have fallen silent. */
  check (): RegionLinkState {
    const nowMs = this.#context.ports.clock.monotonicMs()
    for (const { incarnation, silentAtMs } of this.#byIncarnation.values()) {
      if (silentAtMs <= nowMs) this.#byIncarnation.delete(incarnation)
    }
    if (this.#refused !== undefined && this.#refused.untilMs > nowMs) {
      return { state: 'refused', detail: this.#refused.detail }
    }
    return { state: this.#byIncarnation.size > 0 ? 'linked' : 'silent' }
  }
}
