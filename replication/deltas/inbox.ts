/**
 * The receiving side of live replication. Batches of deltas are merged as they arrive. For each
 * peer incarnation and placement group, a position records up to which sequence everything is
 * merged. A batch that does not directly follow its position shows that one is missing.
 *
 *   unknown --first batch is number 1, or a full exchange--> at sequence s --next--> s + 1 ...
 *                                                                  |
 *                                   a batch or heartbeat shows a gap: reported to the caller
 *
 * Deltas are safe to merge in any order, because a shard refuses one that would leave a gap. So no
 * batch waits for another: a missing one is requested again, and merged then. Batches after a gap
 * are buffered until it is closed. A position advances only over merged batches, and only then is
 * it confirmed to the sender.
 */
import { isThenable } from '../../engine/checks/arguments.js'
import * as v from '../../engine/checks/schema.js'
import type { Limits } from '../../engine/limits.js'
import type { MergeResult } from '../../engine/merge.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { HeldGroup, Member } from '../membership/heartbeat.js'
import { tokenFromEnd } from '../transport/subjects.js'
import type { RecordTraces } from '../transport/tracing.js'
import type { Subscription } from '../transport/transport.js'
import type { StoredConfirmations } from './acks.js'
import { DeltaMessage, restoreHeads, type DeltaBatch } from './outbox.js'

/*
 * Buffers the batches that arrive after a gap. Of each it keeps the deltas that could not be merged
 * yet, which may be none. Once the gap is closed, the position advances over them without another
 * request.
 *
 * A sender keeps few batches, and its new deltas arrive faster than a large diff. Without this
 * buffer, a slow exchange would be outdated when it ends, and under steady writes so would the next
 * one.
 *
 * The oldest batches are evicted first, across all positions. That loses no data, because the next
 * exchange fetches what was written during the last one.
 */

type Deltas = DeltaBatch['deltas']

interface BufferedBatch {
  readonly position: object
  readonly sequence: number
  readonly deltas: Deltas
  readonly bytes: number
}

/** The approximate heap overhead of a buffered batch or delta. */
const OVERHEAD_BYTES = 256

export class GapBuffer {
  readonly #maxBytes: number
  readonly #byPosition = new WeakMap<object, Map<number, BufferedBatch>>()
  /** Oldest first. */
  readonly #all = new Set<BufferedBatch>()
  #bytes = 0

  constructor ({ maxGapBufferBytes }: Pick<Limits, 'maxGapBufferBytes'>) {
    this.#maxBytes = maxGapBufferBytes
  }

  /** @param position identifies the batches of one incarnation of a peer in one placement group */
  keep (position: object, sequence: number, unmerged: Deltas): void {
    this.drop(position, sequence)
    // Copy each delta, because it is a view that would pin the whole socket buffer.
    const deltas = unmerged.map(([shard, delta]): Deltas[number] => [shard, new Uint8Array(delta)])
    const bytes = deltas.reduce((sum, [, { length }]) => sum + length + OVERHEAD_BYTES, 0)
    const batch = { position, sequence, deltas, bytes: bytes + OVERHEAD_BYTES }
    const batches = this.#byPosition.get(position) ?? new Map<number, BufferedBatch>()
    this.#byPosition.set(position, batches.set(sequence, batch))
    this.#all.add(batch)
    this.#bytes += batch.bytes
    for (const oldest of this.#all) {
      if (this.#bytes <= this.#maxBytes) break
      this.drop(oldest.position, oldest.sequence)
    }
  }

  /** The unmerged deltas of a batch. Undefined if the batch is not buffered. */
  unmerged (position: object, sequence: number): Deltas | undefined {
    return this.#byPosition.get(position)?.get(sequence)?.deltas
  }

  drop (position: object, sequence: number): void {
    const batches = this.#byPosition.get(position)
    const batch = batches?.get(sequence)
    if (batches === undefined || batch === undefined) return
    batches.delete(sequence)
    this.#all.delete(batch)
    this.#bytes -= batch.bytes
  }

  /** @param last the last sequence to drop. Default: all */
  dropUpTo (position: object, last = Infinity): void {
    for (const sequence of this.#byPosition.get(position)?.keys() ?? []) {
      if (sequence <= last) this.drop(position, sequence)
    }
  }
}

interface PeerPosition {
  /** All batches up to this sequence are merged. It is -1 while that is unknown. */
  merged: number
  /** The greatest sequence that is known to be published. */
  heard: number
  /** The greatest sequence whose sender wants it confirmed; 0 for none. */
  wanted: number
  /**
   * Set while batches wait for cold shards. It resolves once the position reflects the last of
   * them.
   */
  applied?: Promise<void> | undefined
}

/** Is notified of deltas that would leave a gap in a shard's log. */
export interface GapListener {
  gap(peer: string, group: number, shard: number): void
}

type Outcomes = ReadonlyArray<Pick<MergeResult, 'outcome'> & { readonly maxStamp?: number }>

type InboxContext = Pick<CacheContext, 'cache' | 'limits' | 'onEvent' | 'metering'>

export interface InboxParts {
  readonly shards: Pick<ShardSet, 'mergeSoon' | 'withCursors' | 'cursors' | 'topology'>
  readonly held: Pick<HeldGroups, 'has' | 'isAboutToDrop'>
  readonly stored: Pick<StoredConfirmations, 'want'>
  readonly gaps: GapListener
  readonly traces: Pick<RecordTraces, 'keep'>
}

export type MissingBatches =
  /** Every known batch is merged. */
  | { readonly state: 'none' }
  /** At most `batches` batches are missing, starting at `sequence`. */
  | { readonly state: 'from', readonly sequence: number, readonly batches: number }
  /** The position is unknown, so requesting batches is not enough. A full exchange is needed. */
  | { readonly state: 'unknown' }

/** `overdue` means that a writer has been waiting for long (SPEC R43). */
type ReceivedBatch = 'whole' | 'missing' | 'waited for' | 'overdue'

export class Inbox {
  readonly #context: InboxContext
  readonly #parts: InboxParts
  /**
   * Positions by peer, incarnation and group. A late batch of an old incarnation cannot affect the
   * new one.
   */
  readonly #peers = new Map<string, Map<number, Map<number, PeerPosition>>>()
  readonly #buffer: GapBuffer

  constructor (context: InboxContext, parts: InboxParts) {
    this.#context = context
    this.#parts = parts
    this.#buffer = new GapBuffer(context.limits)
  }

  #position (node: string, incarnation: number, group: number): PeerPosition {
    let incarnations = this.#peers.get(node)
    if (incarnations === undefined) {
      this.#peers.set(node, incarnations = new Map<number, Map<number, PeerPosition>>())
    }
    let groups = incarnations.get(incarnation)
    if (groups === undefined) {
      incarnations.set(incarnation, groups = new Map<number, PeerPosition>())
    }
    let position = groups.get(group)
    if (position === undefined) {
      groups.set(group, position = { merged: -1, heard: 0, wanted: 0 })
    }
    return position
  }

  /**
   * The batches of a group that an incarnation of a peer has published and that are not merged
   * here.
   */
  missing (node: string, incarnation: number, group: number): MissingBatches {
    const { merged, heard } = this.#position(node, incarnation, group)
    if (merged === -1) return { state: 'unknown' }
    return merged < heard
      ? { state: 'from', sequence: merged + 1, batches: heard - merged }
      : { state: 'none' }
  }

  /**
   * Merges a live batch.
   * @returns whether batches of the group are missing, and whether a writer waits for them
   */
  receive (node: string, group: number, batch: DeltaBatch): ReceivedBatch {
    if (!this.#parts.held.has(group)) return 'whole'
    void this.merge(node, group, batch)
    const { merged, heard } = this.#position(node, batch.incarnation, group)
    if (merged === heard) return 'whole'
    if (batch.overdue === true) return 'overdue'
    return batch.ack ? 'waited for' : 'missing'
  }

  #refuse (node: string, reason: string): void {
    this.#context.onEvent({ type: 'message-refused', subject: `deltas of ${node}`, reason })
  }

  /**
   * Merges a live or resent batch.
   * @returns a promise if the batch has to wait for a cold shard. It never rejects
   */
  merge (node: string, group: number, batch: DeltaBatch): Promise<void> | void {
    const { incarnation, cursors } = batch
    const { shards, held } = this.#parts
    // A batch from after a split or merge that is unknown here counts as lost. A heartbeat must
    // announce that first.
    if (!held.has(group) || !shards.topology.history.startsWith(batch.history ?? '')) return
    const deltas = restoreHeads(batch, this.#context.limits)
    if (deltas === null) return this.#refuse(node, 'heads')
    if (batch.traces !== undefined) this.#parts.traces.keep(batch.traces)
    const position = this.#position(node, incarnation, group)
    const { topology } = shards
    const isMember = (shard: number): boolean =>
      topology.knows(shard) && topology.groupOf(shard) === group &&
      topology.generations.ageOf(shard) <= (batch.history?.length ?? 0)
    const results = deltas.map(([shard, delta]) => {
      if (isMember(shard)) return shards.mergeSoon(shard, delta)
      this.#refuse(node, `shard ${shard} is not in placement group ${group}`)
      return { outcome: 'refused' } as const
    })
    const joined = cursors.length === 0 ? undefined : shards.withCursors([group], () => {
      for (const [shard, consumerGroup, cursor] of held.has(group) ? cursors : []) {
        if (isMember(shard)) shards.cursors.merge(shard, consumerGroup, cursor)
      }
    })
    if (position.applied === undefined && joined === undefined && !results.some(isThenable)) {
      return this.#applyOutcomes(node, group, batch, deltas, results as Outcomes)
    }
    // Keep the order, or the next batch would seem to follow a gap. Repair restores cursors that
    // are lost here.
    const all = Promise.all(results.map(result => Promise.resolve(result)))
    const applied: Promise<void> = Promise.allSettled([all, joined, position.applied]).then(
      async () => {
        const outcomes = await all
        if (position.applied === applied) position.applied = undefined
        const isKept = this.#peers.get(node)?.get(incarnation)?.get(group) === position
        if (isKept) this.#applyOutcomes(node, group, batch, deltas, outcomes)
      }
    )
    return position.applied = applied
  }

  /** Advances the position over a fully merged batch, or buffers the unmerged rest of the batch. */
  #applyOutcomes (
    node: string,
    group: number,
    batch: DeltaBatch,
    deltas: DeltaBatch['deltas'],
    outcomes: Outcomes
  ): void {
    const { incarnation, sequence, ack } = batch
    const position = this.#position(node, incarnation, group)
    const meters = this.#context.metering?.of(this.#context.cache)
    if (meters !== undefined) {
      for (const { maxStamp = 0 } of outcomes) if (maxStamp > 0) meters.replicated(maxStamp)
    }
    const isRefused = outcomes.some(({ outcome }) => outcome === 'refused')
    const unmerged = deltas.filter((_, i) => outcomes[i]?.outcome === 'gap')
    for (const [shard] of unmerged) this.#parts.gaps.gap(node, group, shard)
    position.heard = Math.max(position.heard, sequence)
    if (ack) position.wanted = Math.max(position.wanted, sequence)
    if (sequence <= position.merged) this.#confirm(node, incarnation, group, position)
    else if (isRefused) this.#buffer.drop(position, sequence)
    else if (unmerged.length === 0 && sequence === Math.max(position.merged, 0) + 1) {
      this.#advance(node, incarnation, group, position, sequence)
    } else this.#buffer.keep(position, sequence, unmerged)
  }

  /**
   * Returns a promise while batches of the group wait for cold shards, and so are not missing. It
   * never rejects.
   */
  applied (node: string, incarnation: number, group: number): Promise<void> | undefined {
    return this.#position(node, incarnation, group).applied
  }

  /** Whether the first missing batch of a group is buffered, ready for mergeBuffered. */
  hasBuffered (node: string, incarnation: number, group: number): boolean {
    return this.#buffered(this.#position(node, incarnation, group)) !== undefined
  }

  /** The size of the unmerged deltas of that batch, or 0 if it is not buffered. */
  bufferedBytes (node: string, incarnation: number, group: number): number {
    const deltas = this.#buffered(this.#position(node, incarnation, group)) ?? []
    return deltas.reduce((sum, [, delta]) => sum + delta.length, 0)
  }

  /** Retries the unmerged deltas of that batch. @returns whether the position has advanced */
  mergeBuffered (node: string, incarnation: number, group: number): boolean {
    const position = this.#position(node, incarnation, group)
    const deltas = this.#buffered(position)
    if (deltas === undefined) return false
    const sequence = position.merged + 1
    // Without a history, deltas of child shards would be refused. They were known when the batch
    // arrived.
    const { history } = this.#parts.shards.topology
    const batch = { incarnation, sequence, ack: false, history, deltas, cursors: [] }
    void this.merge(node, group, batch)
    return position.merged >= sequence
  }

  #buffered (position: PeerPosition): DeltaBatch['deltas'] | undefined {
    return position.merged === -1 ? undefined : this.#buffer.unmerged(position, position.merged + 1)
  }

  #advance (
    node: string,
    incarnation: number,
    group: number,
    position: PeerPosition,
    sequence: number
  ): void {
    position.merged = sequence
    this.#buffer.drop(position, sequence)
    while (this.#buffered(position)?.length === 0) this.#buffer.drop(position, ++position.merged)
    this.#confirm(node, incarnation, group, position)
  }

  /** Confirms the batches that the sender asked about, once they are merged and stored. */
  #confirm (node: string, incarnation: number, group: number, position: PeerPosition): void {
    const { stored, held } = this.#parts
    const { merged, wanted } = position
    if (held.isAboutToDrop(group)) return
    if (wanted > 0 && merged >= wanted) {
      position.wanted = 0
      stored.want(node, incarnation, group, merged)
    }
  }

  /**
   * Call this after a full exchange with a peer: all that it had published up to `sequence` is
   * merged here.
   */
  caughtUp (node: string, incarnation: number, group: number, sequence: number): void {
    const position = this.#position(node, incarnation, group)
    position.heard = Math.max(position.heard, sequence)
    if (sequence <= position.merged) return
    this.#buffer.dropUpTo(position, sequence)
    this.#advance(node, incarnation, group, position, sequence)
  }

  /**
   * Reads the peer's last published sequences from its heartbeat, which reveals the loss of a final
   * batch.
   * @returns the groups that have missing batches
   */
  heard (member: Member): number[] {
    const held = member.caches[this.#context.cache]?.held ?? new Map<number, HeldGroup>()
    const incarnations = this.#peers.get(member.id) ?? new Map<number, Map<number, PeerPosition>>()
    for (const [incarnation, groups] of incarnations) {
      if (incarnation === member.incarnation) continue
      this.#forget(groups)
      incarnations.delete(incarnation)
    }
    const known = incarnations.get(member.incarnation) ?? new Map<number, PeerPosition>()
    // If the peer has dropped a group, the owners have its batches and pass them on.
    for (const [group, { merged, heard }] of known) {
      if (merged < heard && !held.has(group)) this.#forget(known, [group])
    }
    const missing: number[] = []
    for (const [group, { sequence }] of held) {
      if (!this.#parts.held.has(group)) continue
      const position = this.#position(member.id, member.incarnation, group)
      position.heard = Math.max(position.heard, sequence)
      if (position.merged === -1 && sequence === 0) position.merged = 0
      if (position.merged < position.heard) missing.push(group)
    }
    return missing
  }

  /** Forgets the positions in a group whose shards were dropped. */
  forgetPlacementGroup (group: number): void {
    for (const groups of this.#groupsOfIncarnations()) this.#forget(groups, [group])
  }

  forgetPeer (node: string): void {
    for (const groups of this.#peers.get(node)?.values() ?? []) this.#forget(groups)
    this.#peers.delete(node)
  }

  /** @param groups default: all */
  #forget (positions: Map<number, PeerPosition>, groups = [...positions.keys()]): void {
    for (const group of groups) {
      const position = positions.get(group)
      if (position !== undefined) this.#buffer.dropUpTo(position)
      positions.delete(group)
    }
  }

  /** The replication lag: the number of known batches that are not merged, over all peers. */
  get lag (): number {
    let lag = 0
    for (const groups of this.#groupsOfIncarnations()) {
      for (const { merged, heard } of groups.values()) {
        lag += heard - Math.max(merged, 0)
      }
    }
    return lag
  }

  *#groupsOfIncarnations (): IterableIterator<Map<number, PeerPosition>> {
    for (const incarnations of this.#peers.values()) yield* incarnations.values()
  }
}

/*
 * Subscribes to the batches that peers send to this node, and passes them to the inbox. One
 * subscription serves all placement groups of the cache, because senders learn from this node's
 * heartbeats which groups it holds (outbox.ts). A batch that was published before its sender knew
 * that is detected and fetched like a lost one.
 */

/** Is notified of lost batches, and requests them again. */
export interface LossListener {
  /** @param isWaitedFor whether a writer waits until this node has the last one */
  missing(peer: string, group: number, isWaitedFor: boolean): void
  /** Called if that writer has been waiting for long. */
  overdue(peer: string, group: number): void
}

export interface DeltaFeedParts {
  readonly peers: CachePeers
  readonly inbox: Inbox
  readonly repairs: LossListener
}

export class DeltaFeed {
  readonly #context: CacheContext
  readonly #parts: DeltaFeedParts
  #subscription: Subscription
  #isHeartbeatDue = false

  constructor (context: CacheContext, parts: DeltaFeedParts) {
    this.#context = context
    this.#parts = parts
    this.#subscription = this.#subscribe()
  }

  #subscribe (): Subscription {
    const { cache, self, messenger, subjects } = this.#context
    return messenger.on(
      subjects.deltasTo(cache, self.id),
      'deltas',
      (value, subject) => this.#receive(tokenFromEnd(subject, 1), value)
    )
  }

  /** Resubscribes under this node's new name. */
  renamed (): void {
    this.#subscription.close()
    this.#subscription = this.#subscribe()
  }

  /**
   * Call this when this node takes a placement group. It sends a heartbeat at once, so that peers
   * send the group's deltas while it is being fetched. Groups that are taken together share one
   * heartbeat.
   */
  groupTaken (): void {
    if (this.#isHeartbeatDue) return
    this.#isHeartbeatDue = true
    const { membership, subjects, onEvent } = this.#context
    Promise.resolve().then(() => {
      this.#isHeartbeatDue = false
      membership.heartbeatNow()
    }).catch((error: unknown) => {
      onEvent({ type: 'handler-failed', subject: subjects.heartbeats, error })
    })
  }

  #receive (node: string, value: unknown): void {
    const { peers, inbox, repairs } = this.#parts
    // The config of a node that is not a member yet is unknown, and it may map keys to other
    // shards. Its heartbeat will show which of its batches were missed.
    if (!peers.has(node)) return
    const parsed = v.safeParse(DeltaMessage, value)
    if (!parsed.success) {
      const subject = `deltas of ${node}`
      return this.#context.onEvent({ type: 'message-refused', subject, reason: 'shape' })
    }
    for (const [group, batch] of parsed.output) {
      const received = inbox.receive(node, group, batch)
      if (received === 'overdue') repairs.overdue(node, group)
      if (received !== 'whole') repairs.missing(node, group, received !== 'missing')
    }
  }

  close (): void {
    this.#subscription.close()
  }
}
