/**
 * One exchange of anti-entropy (D5): fetches from a peer everything that it has of some placement
 * groups and that is lacking here.
 *
 *   digests and committed cursors (trip 1; many cursors take trips of their own) -> the shards that
 *   differ -> diffs above our state vectors (trip 2, repeated while some did not fit)
 *
 * Always a pull: the node that lacks something asks, at its own pace, and merges the answer itself;
 * so flow control is the asking. When exchanges are worth their trips is decided in repairs.ts.
 */
import { packed, piecesOf } from '../../engine/base/pieces.js'
import { settledWithin } from '../../engine/base/settled-within.js'
import { decodeStateVector, encodeStateVector } from '../../engine/base/state-vector.js'
import { canPatch, decodeFloor } from '../../engine/garbage/floor.js'
import { LimitError } from '../../engine/errors.js'
import type { MergeResult } from '../../engine/shard.js'
import { intervals } from '../../engine/timing.js'
import { turnsOf } from '../../engine/turns.js'
import { asManyAsFit, questionsOf } from '../messages/shard-lists.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { Persister } from '../../storage/write-behind/persister.js'
import type { CacheContext } from '../contexts.js'
import type { Inbox } from '../deltas/inbox.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { NodeLife } from '../membership/heartbeat.js'
import { isProven } from '../membership/phase-names.js'
import type { PeerClient } from '../peers/peer-client.js'
import type { ShardDiff } from '../peers/peer-protocol.js'
import type { NamedShards } from '../peers/named-shards.js'
import { AskedShards } from './asked-shards.js'
import { CursorFetch } from './cursor-fetch.js'
import { MovingGroups } from './moving-groups.js'
import type { RepairRest } from './repair-rest.js'

export interface ExchangeParts {
  readonly client: PeerClient
  readonly shards: ShardSet
  readonly held: HeldGroups
  readonly inbox: Inbox
  readonly rest: RepairRest
  readonly named: NamedShards
  readonly persister: Pick<Persister, 'unstoredBytes' | 'synced'>
}

interface Fetched {
  readonly merged: number
  readonly bytes: number
  readonly failed: Set<number>
  readonly refused: Set<number>
  /** Groups that were left out, in whole or in part: they went back to their owners. */
  readonly givenBack: Set<number>
  /** Groups in which the peer was not proven when it answered. */
  readonly unproven: Set<number>
  /**
   * Groups in which the peer may still have what was deleted: it is told to fetch from here first.
   */
  readonly below: Set<number>
  /** Shards that are larger than an answer may be, with their bytes. */
  readonly tooLarge: ReadonlyArray<readonly [shard: number, bytes: number]>
}

/** Whether no write of these shards was ever seen here. */
export function hasNothingOf (
  shards: Pick<ShardSet, 'stateVector'>,
  those: readonly number[]
): boolean {
  return those.every(shard => shards.stateVector(shard).size === 0)
}

export class Exchange {
  readonly moving = new MovingGroups()
  readonly #context: CacheContext
  readonly #parts: ExchangeParts
  readonly #asked: AskedShards
  readonly #cursors: CursorFetch
  #closed = false

  constructor (context: CacheContext, parts: ExchangeParts) {
    this.#context = context
    this.#parts = parts
    this.#asked = new AskedShards(context)
    this.#cursors = new CursorFetch(context, parts)
  }

  /**
   * Afterwards everything that the peer had published of these groups before is merged here, except
   * where one of its updates was refused. Groups that rest are left out, and so are those that
   * have gone back to their owners, also half-way.
   * @param fetched hears of each group that the peer holds and of which everything was merged, as
   *   soon as it was: what was fetched stays fetched where the rest fails. It is told whether the
   *   peer had all that was acknowledged of the group, by its own word when it was asked: the
   *   heartbeat by which it was chosen may have been an old one
   * @returns how much came, in full answers (limits.maxDiffReplyBytes); it may be a fraction
   * @throws UnavailableError when the peer has left; as PeerClient.ask does; LimitError in the end
   *   where a shard is larger than an answer may be
   */
  async exchange (
    peer: string,
    groups: readonly number[],
    fetched: (group: number, wasProven: boolean) => void = () => {}
  ): Promise<number> {
    const { cache, limits, topology, onEvent } = this.#context
    const { client, shards, inbox, rest, named } = this.#parts
    const awake = groups.filter(group => !rest.groupRests(peer, group))
    const asked = client.life(peer)
    let [repaired, bytes] = [0, 0]
    const tooLarge: Array<Fetched['tooLarge'][number]> = []
    for (const page of this.#pages(awake)) {
      const answer = await client.ask(asked, 'digests', {
        groups: page.map(group => [group, shards.root(group)]),
        withCursors: true
      })
      const answers = Array.isArray(answer) ? answer : answer.digests
      const wanted = answers.flatMap(([group, , digests]) => this.#wanted(peer, group, digests))
      // First: the answers with diffs say whether the peer still holds the groups.
      if (Array.isArray(answer)) await this.#cursors.fetch(asked, answers.map(([group]) => group))
      else await this.#cursors.take(answer.cursors)
      const { merged, failed, refused, givenBack, unproven, below, ...rests } = await this.#fetch(
        asked,
        wanted
      )
      named.fetched(peer, wanted.filter(shard => !givenBack.has(topology.groupOf(shard))))
      repaired += merged
      bytes += rests.bytes
      tooLarge.push(...rests.tooLarge)
      for (const [group, sequence, , wasProven = true] of answers) {
        if (givenBack.has(group)) continue
        if (failed.has(group)) rest.failed(peer, group)
        else if (refused.has(group)) rest.begin(peer, group)
        else if (below.has(group)) rest.below(peer, group)
        else rest.fetched(peer, group)
        if (failed.has(group) || refused.has(group) || below.has(group)) continue
        inbox.caughtUp(peer, asked.incarnation, group, sequence)
        fetched(group, wasProven && !unproven.has(group))
      }
    }
    if (repaired > 0) onEvent({ type: 'digest-repaired', cache, node: peer, shards: repaired })
    const [first] = tooLarge
    if (first === undefined) return bytes / limits.maxDiffReplyBytes
    const [shard, size] = first
    throw new LimitError(
      `shard ${shard} takes ${size} bytes, more than the ${limits.maxUpdateBytes} that can be ` +
        'sent at once; use more shards'
    )
  }

  /**
   * The shards of a group that may lack something here. Where this node is not proven in the group,
   * each of them may: digests say nothing of graves, and so of what was deleted long ago.
   * @param digests of the peer's shards; null where the group is the same
   */
  #wanted (peer: string, group: number, digests: readonly string[] | null): number[] {
    const { shards, held, named } = this.#parts
    const all = this.#context.topology.shardsOf(group)
    if (!isProven(held.phase(group))) return [...all]
    const those = new Set(named.of(peer, group))
    return all.filter((shard, i) =>
      those.has(shard) || (digests !== null && shards.digest(shard) !== digests[i])
    )
  }

  /**
   * Merges diffs of these shards, in as many requests as that takes.
   * @returns how many brought something new, and the groups where one was not merged, or which the
   *   peer has given up; in those of `refused` it was refused, now or a short while ago
   */
  async #fetch (peer: NodeLife, wanted: readonly number[]): Promise<Fetched> {
    const { client, held, rest, persister } = this.#parts
    const { topology, limits } = this.#context
    const failed = new Set<number>()
    const unproven = new Set<number>()
    const below: number[] = []
    const isAwake = (shard: number): boolean => !rest.shardRests(peer.id, shard)
    const refused = new Set(
      wanted.filter(shard => !isAwake(shard)).map(shard => topology.groupOf(shard))
    )
    const tooLarge: Array<Fetched['tooLarge'][number]> = []
    const givenBack = new Set<number>()
    const isWanted = (shard: number): boolean => {
      const group = topology.groupOf(shard)
      if (!givenBack.has(group) && this.#isGivenBack(peer.id, group)) givenBack.add(group)
      return !givenBack.has(group)
    }
    let [merged, bytes] = [0, 0]
    let answered: unknown
    /** @returns the shards that did not fit into the answer */
    const mergePage = async (page: Array<[shard: number, known: Uint8Array]>) => {
      const { diffs, rest: unsent, ...now } = await client.ask(peer, 'diffs', { shards: page })
      answered = page
      for (const group of now.gone) failed.add(group)
      for (const each of now.tooLarge) {
        tooLarge.push(each)
        failed.add(topology.groupOf(each[0]))
      }
      for (const group of now.unproven) unproven.add(group)
      await this.#inPieces(diffs, diff => {
        bytes += diff.update.length
        if (!isWanted(diff.shard)) return
        const outcome = this.#closed ? 'closed' : this.#apply(diff)
        if (outcome === 'merged') merged++
        else if (outcome === 'below') below.push(diff.shard)
        else if (outcome !== 'known') {
          if (outcome === 'refused') rest.refused(peer.id, diff.shard)
          const unmerged = outcome === 'refused' ? refused : failed
          unmerged.add(topology.groupOf(diff.shard))
        }
      })
      return unsent
    }
    let isStoring = true
    let waiting = wanted.filter(isAwake)
    while ((waiting = waiting.filter(isWanted)).length > 0 && !this.#closed) {
      // Writes wait behind what is not stored yet, and a store is slower than the network.
      if (isStoring && persister.unstoredBytes > limits.maxDiffReplyBytes) {
        isStoring = await this.#isStored()
      }
      const free = waiting.filter(shard => !this.#asked.isTaken(shard))
      const taken = waiting.filter(shard => this.#asked.isTaken(shard))
      if (free.length === 0) {
        await this.#asked.freed(taken)
        continue
      }
      const page = asManyAsFit(this.#vectors(free), limits)
      const merging = mergePage(page)
      const isSyncing = (shard: number): boolean =>
        held.phase(topology.groupOf(shard)) === 'syncing'
      this.#asked.take(
        free.slice(0, page.length).filter(isSyncing),
        merging,
        () => answered === page
      )
      const unsent = await merging
      if (unsent.length === page.length) {
        throw new Error(`${peer.id} sends none of ${unsent.length} shards`)
      }
      waiting = unsent.concat(free.slice(page.length), taken)
    }
    for (const shard of waiting) failed.add(topology.groupOf(shard)) // closed half-way
    await this.#offer(peer, below)
    const groupsBelow = new Set(below.map(shard => topology.groupOf(shard)))
    return { merged, bytes, failed, refused, givenBack, unproven, below: groupsBelow, tooLarge }
  }

  /**
   * A short cut gives a node more groups, and takes them back before they are fetched. To go on
   * would take seconds from the reunion, and leave a copy that has to be handed over. A stray that
   * has something goes on: below the floor of its owners it could not give them that.
   */
  #isGivenBack (peer: string, group: number): boolean {
    const { held, named, shards } = this.#parts
    const phase = held.phase(group)
    if (phase === undefined) return true
    return phase === 'stray' && named.of(peer, group).length === 0 &&
      hasNothingOf(shards, this.#context.topology.shardsOf(group))
  }

  /** Diffs may be megabytes in all. Small ones share a piece: a busy node has few turns. */
  async #inPieces (diffs: readonly ShardDiff[], merge: (diff: ShardDiff) => void): Promise<void> {
    const { limits, ports } = this.#context
    const room = { maxBytes: limits.maxMergedAtOnceBytes, maxItems: limits.maxMergedAtOnce }
    // The work on a floor grows with the shard, however small the diff is.
    const roomOf = (diff: ShardDiff): number =>
      diff.floor === null && !this.#retiresMore(diff) ? diff.update.length : room.maxBytes
    for (const { items } of packed(diffs, roomOf, room)) {
      await turnsOf(ports).runAhead(() => items.forEach(diff => merge(diff)))
    }
  }

  /** A peer names all the lives that it has retired, each time: it cannot tell which are news. */
  #retiresMore ({ shard, retired }: ShardDiff): boolean {
    if (retired.length === 0 || this.#closed) return false
    const listed = this.#parts.shards.stateVector(shard)
    return retired.some(([incarnation]) => listed.has(incarnation))
  }

  /** Waits for the store, as long as it does not fail. @returns whether it keeps up */
  async #isStored (): Promise<boolean> {
    const { ports: { timers } } = this.#context
    let isStored = false
    const stored = this.#parts.persister.synced().then(() => {
      isStored = true
    })
    await settledWithin(stored, timers, intervals.maxStoreRetryMs)
    return isStored
  }

  /**
   * Asks the peer to fetch these shards from here. Where that fails, the next exchange asks
   * again.
   */
  async #offer (peer: NodeLife, offered: readonly number[]): Promise<void> {
    const { self, limits } = this.#context
    for (const shards of questionsOf([...this.#vectors(offered)], limits)) {
      await this.#parts.client.ask(peer, 'takes', { from: self.id, shards }).catch(() => {})
    }
  }

  /** All that was seen here of these shards. */
  *#vectors (shards: readonly number[]): Generator<[shard: number, known: Uint8Array]> {
    for (const shard of shards) yield [shard, encodeStateVector(this.#parts.shards.known(shard))]
  }

  #apply (diff: ShardDiff): MergeResult['outcome'] | 'below' {
    const { shard, update, known, retired } = diff
    const { shards, held } = this.#parts
    const { limits, topology } = this.#context
    const floor = diff.floor === null ? null : decodeFloor(diff.floor, limits)
    // A peer below our floor may still have records that were deleted. When that peer asks in turn,
    // it will be reset.
    const isBelow = !canPatch(shards.floor(shard), decodeStateVector(known, limits))
    if (floor === null && isBelow) return 'below'
    // A stray asks all owners at once. After the first answer the others would send no floor.
    const isDiff = floor === null || (held.phase(topology.groupOf(shard)) === 'stray' &&
      !isBelow && canPatch(floor, shards.known(shard)))
    const { outcome } = isDiff ? shards.merge(shard, update) : shards.reset(shard, update, floor)
    if (this.#retiresMore(diff)) {
      // The peer keeps no tombstone of these lives, so no replica or consumer needs one that is
      // still here.
      shards.collect(shard, {
        stable: new Map(retired),
        before: Number.MAX_SAFE_INTEGER,
        forcedBefore: 0
      })
      shards.retire(shard, new Map(retired), new Set())
    }
    return outcome
  }

  /** Groups in pages that name a bounded number of shards. */
  #pages (groups: readonly number[]): number[][] {
    const { topology, limits } = this.#context
    const perGroup = Math.max(1, topology.shardsOf(0).length)
    const size = Math.max(1, Math.floor(limits.maxItemsPerRequest / perGroup))
    return piecesOf(groups, size)
  }

  close (): void {
    this.#closed = true
    this.#cursors.close()
  }
}
