/**
 * One exchange of anti-entropy (D5): fetches from a peer everything that it has of some placement
 * groups and that is lacking here.
 *
 *   digests and committed cursors (trip 1; many cursors take trips of their own) -> the shards that
 *   differ -> diffs above our state vectors (trip 2, repeated while some did not fit) -> those
 *   that are too large for an answer, in blocks (transfers.ts)
 *
 * Always a pull: the node that lacks something asks, at its own pace, and merges the answer itself;
 * so flow control is the asking. When exchanges are worth their trips is decided in repairs.ts.
 */
import { piecesOf } from '../../engine/base/pieces.js'
import { encodeStateVector } from '../../engine/base/state-vector.js'
import { asError } from '../../engine/base/thrown.js'
import { TimeoutError } from '../../engine/errors.js'
import { asManyAsFit, questionsOf } from '../messages/shard-lists.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { Persister } from '../../storage/write-behind/persister.js'
import type { CacheContext } from '../contexts.js'
import type { Inbox } from '../deltas/inbox.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { NodeLife } from '../membership/heartbeat.js'
import { isProven } from '../membership/phase-names.js'
import { isOutOfReach, type PeerClient } from '../peers/peer-client.js'
import type { ShardBlocks } from '../peers/peer-protocol.js'
import type { NamedShards } from '../peers/named-shards.js'
import { applyDiff, retireAsSender, applyInPieces, type FetchedDiff } from './apply-diff.js'
import { AskedShards } from './asked-shards.js'
import { CursorFetch } from './cursor-fetch.js'
import { FetchProgress, type ShardsLeft } from './fetch-progress.js'
import { LargeDiffs } from './large-diffs.js'
import { MovingGroups } from './moving-groups.js'
import type { RepairRest } from './repair-rest.js'
import { StorePace } from '../../storage/write-behind/store-pace.js'
import { Transfers } from './transfers.js'
import type { Steps } from '../../engine/steps.js'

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
  /** Of the first transfer that failed for a reason of its own shard. */
  readonly failure: Error | undefined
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
  readonly progress: FetchProgress
  readonly transfers: Transfers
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
    const isAwaited = (shard: number): boolean => this.moving.has(context.topology.groupOf(shard))
    this.transfers = new Transfers(context, {
      ...parts,
      isAwaited,
      longMerges: parts.shards.longMerges
    })
    this.progress = new FetchProgress(parts.client, this.transfers)
  }

  /**
   * Afterwards everything that the peer had published of these groups before is merged here, except
   * where one of its updates was refused. Groups that rest are left out, and so are those that
   * have gone back to their owners, also half-way.
   * @param fetched hears of each group that the peer holds and of which everything was merged, as
   *   soon as it was: what was fetched stays fetched where the rest fails. It is told whether the
   *   peer had all that was acknowledged of the group, by its own word when it was asked: the
   *   heartbeat by which it was chosen may have been an old one
   * @param putOff is given the groups with a diff above limits.maxPromptDiffBytes, which is not
   *   fetched then. Default: all are fetched
   * @returns how much came, in full answers (limits.maxDiffReplyBytes); it may be a fraction
   * @throws UnavailableError when the peer has left; as PeerClient.ask does; in the end as
   *   Transfers.fetch does
   */
  async exchange (
    peer: string,
    groups: readonly number[],
    fetched: (group: number, wasProven: boolean) => void = () => {},
    putOff?: Set<number>
  ): Promise<number> {
    const { cache, limits, topology, onEvent } = this.#context
    const { client, shards, inbox, rest, named } = this.#parts
    const awake = groups.filter(group => !rest.groupRests(peer, group))
    const asked = client.life(peer)
    let [repaired, bytes] = [0, 0]
    let failure: Error | undefined
    for (const page of this.#pages(awake)) {
      const reading = shards.withCursors(page, () => shards.assertRoom())
      if (reading !== undefined) await reading
      const answer = await client.ask(asked, 'digests', {
        groups: page.map(group => [group, shards.root(group)]),
        withCursors: true
      })
      const answers = Array.isArray(answer) ? answer : answer.digests
      const wanted = answers.flatMap(([group, , digests]) => this.#wanted(peer, group, digests))
      // First: the answers with diffs say whether the peer still holds the groups.
      if (Array.isArray(answer)) await this.#cursors.fetch(asked, answers.map(([group]) => group))
      else await this.#cursors.take(answer.cursors)
      const { merged, failed, refused, givenBack, unproven, below, ...rests } = await this.progress
        .during(left => this.#fetch(asked, wanted, left, putOff))
      const isLeft = (group: number): boolean => givenBack.has(group) || putOff?.has(group) === true
      named.fetched(peer, wanted.filter(shard => !isLeft(topology.groupOf(shard))))
      repaired += merged
      bytes += rests.bytes
      failure ??= rests.failure
      for (const [group, sequence, , wasProven = true] of answers) {
        if (isLeft(group)) continue
        if (failed.has(group)) rest.failed(peer, group)
        else if (refused.has(group)) rest.begin(peer, group)
        else if (below.has(group)) rest.below(peer, group)
        else rest.fetched(peer, group)
        if (failed.has(group) || refused.has(group) || below.has(group)) continue
        inbox.caughtUp(peer, asked.incarnation, group, sequence)
        if (wasProven) {
          this.transfers.broken.forget(({ shard }) => topology.groupOf(shard) === group)
        }
        fetched(group, wasProven && !unproven.has(group))
      }
    }
    if (repaired > 0) onEvent({ type: 'digest-repaired', cache, node: peer, shards: repaired })
    if (failure !== undefined) throw failure
    return bytes / limits.maxDiffReplyBytes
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
  async #fetch (
    peer: NodeLife,
    wanted: readonly number[],
    left: ShardsLeft,
    putOff?: Set<number>
  ): Promise<Fetched> {
    const { client, shards, held, rest, persister } = this.#parts
    const { topology, limits } = this.#context
    const failed = new Set<number>()
    const unproven = new Set<number>()
    const below: number[] = []
    const isAwake = (shard: number): boolean => !rest.shardRests(peer.id, shard)
    const refused = new Set(
      wanted.filter(shard => !isAwake(shard)).map(shard => topology.groupOf(shard))
    )
    const pace = new StorePace(this.#context, persister)
    const large = new LargeDiffs()
    let failure: Error | undefined
    const givenBack = new Set<number>()
    const isWanted = (shard: number): boolean => {
      const group = topology.groupOf(shard)
      if (!givenBack.has(group) && this.#isGivenBack(peer.id, group)) givenBack.add(group)
      return !givenBack.has(group)
    }
    let [merged, bytes] = [0, 0]
    const isClosed = (): boolean => this.#closed
    const unmerged = new Set<number>()
    const merge = function* (diff: FetchedDiff): Steps {
      yield* shards.longMerges.settle(diff.shard)
      if (isClosed() || !isWanted(diff.shard)) return
      const group = topology.groupOf(diff.shard)
      const outcome = yield* applyDiff(shards, diff, held.phase(group), limits)
      unmerged.delete(diff.shard)
      if (outcome !== 'below' && !isClosed()) yield* retireAsSender(shards, diff)
      if (outcome === 'merged') merged++
      else if (outcome === 'below') below.push(diff.shard)
      else if (outcome === 'refused') {
        rest.refused(peer.id, diff.shard)
        refused.add(group)
      } else if (outcome !== 'known') failed.add(group)
    }
    let answered: unknown
    /** @returns the shards that did not fit into the answer */
    const mergePage = async (page: Array<[shard: number, known: Uint8Array]>) => {
      const roomBytes = client.roomAt(peer)
      const { diffs, rest: unsent, ...now } = await client.ask(peer, 'diffs', { shards: page })
      answered = page
      for (const group of now.gone) failed.add(group)
      for (const [shard, size] of now.tooLarge) {
        if (putOff && size > limits.maxPromptDiffBytes) putOff.add(topology.groupOf(shard))
        else large.add(shard, Math.max(size, roomBytes))
      }
      for (const group of now.unproven) unproven.add(group)
      for (const { update } of diffs) bytes += update.length
      for (const { shard } of diffs) unmerged.add(shard)
      await applyInPieces({ ...this.#context, shards, isClosed }, diffs, merge)
      for (const shard of isClosed() ? unmerged : []) failed.add(topology.groupOf(shard))
      return unsent
    }
    const transfer = async (shard: number): Promise<void> => {
      const group = topology.groupOf(shard)
      const onAnswer = async (answer: ShardBlocks): Promise<void> => {
        if (!answer.isProven) unproven.add(group)
        for (const block of answer.blocks) bytes += block.length
        if (pace.isAhead && answer.end === null) await pace.wait()
      }
      const order = { peer, shard, isWanted: () => isWanted(shard), onAnswer, merge }
      const fetch = () => this.transfers.fetch(order)
      const outcome = await (shards.isOversize(shard) ? fetch() : shards.during(shard, fetch))
        .catch(
          (error: unknown) => {
            if (isOutOfReach(error) || error instanceof TimeoutError) throw error // each would wait
            failure ??= asError(error)
          }
        )
      if (outcome === 'waited') waiting.push(shard)
      else if (outcome !== 'fetched') failed.add(group)
    }
    let waiting = wanted.filter(isAwake)
    while ((waiting = waiting.filter(isWanted)).length + large.size > 0 && !this.#closed) {
      left.shards = waiting.length + large.size
      if (pace.isAhead) await pace.wait()
      if (waiting.length === 0) waiting = large.takeFitting(client.roomAt(peer))
      if (waiting.length === 0) {
        await transfer(large.takeFirst())
        continue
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
    for (const shard of [...waiting, ...large.all]) failed.add(topology.groupOf(shard)) // closed
    await this.#offer(peer, below)
    const groupsBelow = new Set(below.map(shard => topology.groupOf(shard)))
    return { merged, bytes, failed, refused, givenBack, unproven, below: groupsBelow, failure }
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
    this.transfers.close()
  }
}
