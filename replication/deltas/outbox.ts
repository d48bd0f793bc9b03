/**
 * Batches of deltas on their way out: one or more per dirty placement group and flush, numbered
 * without gaps per (incarnation, group), so that a receiver sees at once when one is missing. The
 * last batches are kept, within bounds, for receivers that ask for one again; the loss of a batch
 * that is no longer kept is repaired by comparing digests.
 *
 * Each peer that holds the group, by its last heartbeat, is sent its own copy. So a node receives
 * only the deltas that it needs, on one subscription. The batches of a flush share a message.
 */
import { packed } from '../../engine/base/pieces.js'
import * as v from '../../engine/checks/schema.js'
import { MOST_BYTES_PER_UNIT } from '../../engine/bytes/byte-writer.js'
import type { CacheContext } from '../contexts.js'
import type { CachePeers } from '../groups/cache-peers.js'
import { bytesOfNotes, TraceNotes, type TraceNote } from '../tracing/record-traces.js'
import { SharedHeads, shareHeads } from './shared-heads.js'

export const DeltaBatch = v.object({
  incarnation: v.count,
  sequence: v.count,
  /** Whether a writer waits for receivers to confirm that they have stored it. */
  ack: v.boolean(),
  /** Whether a writer has waited for long: limits of repair give way then (SPEC R43). */
  overdue: v.optional(v.boolean()),
  /** The splits and merges of its sender. Left out for none. */
  history: v.optional(v.string()),
  deltas: v.array(v.tuple([v.count, v.bytes])),
  heads: v.optional(SharedHeads),
  cursors: v.array(v.tuple([v.count, v.string(), v.bytes])),
  /** The contexts of traced writes. */
  traces: TraceNotes
})
/** All batches of one flush for one peer, each behind its placement group. */
export const DeltaMessage = v.array(v.tuple([v.count, DeltaBatch]))
export type DeltaMessage = v.InferOutput<typeof DeltaMessage>
export type DeltaBatch = v.InferOutput<typeof DeltaBatch>

/** A batch of one group that gathers until the next flush. */
interface WaitingBatch {
  deltas: Array<[shard: number, delta: Uint8Array]>
  cursors: Array<[shard: number, consumerGroup: string, cursor: Uint8Array]>
  ack: boolean
  overdue?: boolean | undefined
  /** They go with the first batch: no delta is merged before its notes are there. */
  traces?: TraceNote[] | undefined
}

interface SizedBatch {
  readonly group: number
  readonly batch: DeltaBatch
  readonly bytes: number
}

/** About what a batch takes in a message beside its deltas and cursors, and each of these. */
const BATCH_BYTES = 96
const ITEM_BYTES = 16

/** Writers wait until the batches of a group are confirmed. */
export interface WantedAck {
  readonly group: number
  /** Whether receivers are asked now, by an empty batch where there is nothing to publish. */
  readonly isDue: boolean
  /** Set where one has waited for intervals.minReminderMs. */
  readonly isOverdue?: true
}

export class Outbox {
  readonly #context: CacheContext
  readonly #peers: Pick<CachePeers, 'all' | 'groupAt'>
  /** A new one after each flush: the tables of an old Map would keep its deltas. */
  #waiting = new Map<number, WaitingBatch>()
  readonly #sequences = new Map<number, number>()
  /** Oldest first, over all groups. */
  readonly #kept = new Map<number, { batch: DeltaBatch, bytes: number }>()
  #keptBytes = 0

  constructor (context: CacheContext, peers: Pick<CachePeers, 'all' | 'groupAt'>) {
    this.#peers = peers
    this.#context = context
  }

  addDelta (shard: number, delta: Uint8Array, notes?: readonly TraceNote[]): void {
    const waiting = this.#of(this.#context.topology.groupOf(shard))
    waiting.deltas.push([shard, delta])
    if (notes !== undefined) waiting.traces = (waiting.traces ?? []).concat(notes)
  }

  addCursor (shard: number, consumerGroup: string, cursor: Uint8Array): void {
    this.#of(this.#context.topology.groupOf(shard)).cursors.push([shard, consumerGroup, cursor])
  }

  /** The last sequence published for a group; 0 before the first. */
  sequence (group: number): number {
    return this.#sequences.get(group) ?? 0
  }

  get isEmpty (): boolean {
    return this.#waiting.size === 0
  }

  /** Batches kept to be asked for again, and their size. */
  get kept (): { readonly batches: number, readonly bytes: number } {
    return { batches: this.#kept.size, bytes: this.#keptBytes }
  }

  #of (group: number): WaitingBatch {
    let waiting = this.#waiting.get(group)
    if (waiting === undefined) {
      this.#waiting.set(group, waiting = { deltas: [], cursors: [], ack: false })
    }
    return waiting
  }

  /**
   * Publishes everything that waits. Receivers notice a batch that the transport dropped, and one
   * that it refused: its number was given out, and the next batch shows the gap. One that is too
   * large to travel is reported, and not published a second time.
   * @param wanted the groups whose receivers are to confirm
   * @returns for each of these groups the last sequence published
   */
  publish (wanted: readonly WantedAck[] = []): Map<number, number> {
    for (const { group, isDue, isOverdue } of wanted) {
      const waiting = isDue ? this.#of(group) : this.#waiting.get(group)
      if (waiting === undefined) continue
      waiting.ack = true
      if (isOverdue) waiting.overdue = true
    }
    const { maxPartBytes, maxBatchOverheadBytes, maxCursorsPerCommit } = this.#context.limits
    const room = { maxBytes: maxPartBytes - maxBatchOverheadBytes, maxItems: Infinity }
    const few = { maxBytes: room.maxBytes, maxItems: maxCursorsPerCommit }
    const unsent = new Map<string, SizedBatch[]>()
    const all = this.#waiting
    this.#waiting = new Map()
    for (const [group, waiting] of all) {
      const { deltas, cursors, ack, overdue } = waiting
      if (deltas.length + cursors.length === 0) this.#number(group, waiting, 0, unsent)
      for (const { items, bytes } of packed(deltas, ([, delta]) => delta.length, room)) {
        const { traces } = waiting
        this.#number(group, { deltas: items, cursors: [], ack, overdue, traces }, bytes, unsent)
        if (traces !== undefined) waiting.traces = undefined
      }
      for (const { items, bytes } of packed(cursors, ([, , cursor]) => cursor.length, few)) {
        this.#number(group, { deltas: [], cursors: items, ack, overdue }, bytes, unsent)
      }
    }
    for (const [peer, batches] of unsent) {
      for (const { items } of packed(batches, ({ bytes }) => bytes, room)) this.#send(peer, items)
    }
    return new Map(wanted.map(({ group }) => [group, this.sequence(group)]))
  }

  #send (peer: string, batches: readonly SizedBatch[]): void {
    const { cache, self, messenger, subjects, onEvent } = this.#context
    const subject = subjects.deltas(cache, self.id, peer)
    try {
      messenger.send(subject, 'deltas', batches.map(({ group, batch }) => [group, batch]))
    } catch (error) {
      // A server that came back with small messages must not end this process (SPEC B4).
      onEvent({ type: 'handler-failed', subject, error })
    }
  }

  /** Gives a batch its number, and adds it to what each of its receivers is to be sent. */
  #number (
    group: number,
    waiting: WaitingBatch,
    bytes: number,
    unsent: Map<string, SizedBatch[]>
  ): void {
    const { deltas: whole, cursors, ack, traces } = waiting
    const { self: { incarnation }, membership } = this.#context
    const sequence = this.sequence(group) + 1
    this.#sequences.set(group, sequence)
    const receivers = this.#peers.all().filter(peer =>
      this.#peers.groupAt(peer, group) !== undefined
    )
    const { deltas, heads } = receivers.length === 0 ? { deltas: whole } : shareHeads(whole)
    const batch: DeltaBatch = { incarnation, sequence, ack, deltas, cursors }
    // Not spread: V8 makes such an object in its runtime, name by name.
    if (this.#context.topology.history !== '') batch.history = this.#context.topology.history
    if (waiting.overdue === true) batch.overdue = true
    if (heads !== undefined) batch.heads = heads
    if (traces !== undefined) batch.traces = traces
    let sentBytes = BATCH_BYTES + bytes + deltas.length * ITEM_BYTES + bytesOfNotes(traces)
    for (const [, name] of cursors) sentBytes += ITEM_BYTES + name.length * MOST_BYTES_PER_UNIT
    for (const { id } of receivers) {
      unsent.getOrInsert(id, []).push({ group, batch, bytes: sentBytes })
    }
    const oldest = sequence - this.#context.limits.maxResendBatches
    if (this.#kept.size > 0) this.#forget(this.#nameOf(group, oldest))
    // A node that joins later fetches all of it. Its first heartbeat comes before that fetch.
    if (membership.members.size > 0) this.#keep(group, batch, bytes)
  }

  #keep (group: number, batch: DeltaBatch, ofDeltas: number): void {
    const bytes = ofDeltas + bytesOfNotes(batch.traces)
    const { maxResendBytes } = this.#context.limits
    this.#kept.set(this.#nameOf(group, batch.sequence), { batch, bytes })
    this.#keptBytes += bytes
    if (this.#keptBytes <= maxResendBytes) return // an iterator would pass all that was deleted
    for (const name of this.#kept.keys()) {
      if (this.#keptBytes <= maxResendBytes) break
      this.#forget(name)
    }
  }

  #nameOf (group: number, sequence: number): number {
    return sequence * this.#context.topology.shape.groups + group
  }

  #forget (name: number): void {
    this.#keptBytes -= this.#kept.get(name)?.bytes ?? 0
    this.#kept.delete(name)
  }

  /** The batches of a group from a sequence on; null when one of them is no longer kept. */
  batchesFrom (group: number, from: number): DeltaBatch[] | null {
    const batches: DeltaBatch[] = []
    for (let sequence = from; sequence <= this.sequence(group); sequence++) {
      const kept = this.#kept.get(this.#nameOf(group, sequence))
      if (kept === undefined) return null
      batches.push(kept.batch)
    }
    return batches
  }
}
