/**
 * The sending side of live replication. Each flush publishes one or more batches of deltas for each
 * dirty placement group. Batches are numbered without gaps for each incarnation and group, so that
 * a receiver notices at once if one is missing. A bounded number of recent batches is kept for
 * resending. The loss of an older one is repaired by comparing digests.
 *
 * Each peer that holds the group, according to its last heartbeat, is sent its own copy. So a node
 * receives only the deltas that it needs, on one subscription. The batches of a flush share a
 * message.
 */
import { MOST_BYTES_PER_UNIT } from '../../engine/base/bytes.js'
import { packIntoBatches } from '../../engine/base/collections.js'
import * as v from '../../engine/checks/schema.js'
import type { Limits } from '../../engine/limits.js'
import { UpdateHeads } from '../../engine/log/update-heads.js'
import type { CacheContext } from '../contexts.js'
import type { CachePeers } from '../groups/cache-peers.js'
import { bytesOfNotes, TraceNotes, type TraceNote } from '../transport/tracing.js'

/*
 * The deltas of a batch often begin with the same head, so each distinct head is sent once (SPEC
 * E27).
 */

const SharedHeads = v.object({
  all: v.array(v.bytes),
  /** For each delta, the index of its head in `all`. */
  numbers: v.array(v.count)
})

interface DeltasOfBatch {
  readonly deltas: Array<[shard: number, delta: Uint8Array]>
  /** Absent if the deltas include their heads. */
  readonly heads?: v.InferOutput<typeof SharedHeads> | undefined
}

export function shareHeads (deltas: DeltasOfBatch['deltas']): DeltasOfBatch {
  if (deltas.length < 2) return { deltas }
  const heads = new UpdateHeads()
  const numbers = deltas.map(([, delta]) => heads.add(delta))
  const { all } = heads
  const isRepeated = numbers.filter(number => number > 0).length >= all.length
  if (!isRepeated) return { deltas }
  return {
    deltas: deltas.map(([shard, delta], i) => [shard, restOf(delta, all[numbers[i] ?? 0]?.length)]),
    heads: { all, numbers }
  }
}

/**
 * V8 stores up to this many bytes inside a typed array, and allocates a buffer for the first view
 * of them.
 */
const MOST_INNER_BYTES = 64

function restOf (delta: Uint8Array, from = 0): Uint8Array {
  return delta.length <= MOST_INNER_BYTES ? delta.slice(from) : delta.subarray(from)
}

/**
 * Restores the heads. Returns null for a batch that no sender could have built: an unknown head, or
 * more bytes than fit into one message part.
 */
export function restoreHeads (
  { deltas, heads }: DeltasOfBatch,
  { maxPartBytes }: Limits
): DeltasOfBatch['deltas'] | null {
  if (heads === undefined) return deltas
  const whole: DeltasOfBatch['deltas'] = []
  let bytes = 0
  for (const [i, [shard, rest]] of deltas.entries()) {
    const head = heads.all[heads.numbers[i] ?? -1]
    if (head === undefined || (bytes += head.length) > maxPartBytes) return null
    whole.push([shard, Buffer.concat([head, rest])])
  }
  return whole
}

export const DeltaBatch = v.object({
  incarnation: v.count,
  sequence: v.count,
  /** Whether a writer waits for receivers to confirm that they have stored it. */
  ack: v.boolean(),
  /** Whether a writer has been waiting for long. Repair then bypasses its limits (SPEC R43). */
  overdue: v.optional(v.boolean()),
  /** The sender's history of splits and merges. Absent if there are none. */
  history: v.optional(v.string()),
  deltas: v.array(v.tuple([v.count, v.bytes])),
  heads: v.optional(SharedHeads),
  cursors: v.array(v.tuple([v.count, v.string(), v.bytes])),
  /** The contexts of traced writes. */
  traces: TraceNotes
})
/** All batches of one flush for one peer, each with its placement group. */
export const DeltaMessage = v.array(v.tuple([v.count, DeltaBatch]))
export type DeltaMessage = v.InferOutput<typeof DeltaMessage>
export type DeltaBatch = v.InferOutput<typeof DeltaBatch>

/** The content of a group's next batch, which accumulates until the next flush. */
interface WaitingBatch {
  deltas: Array<[shard: number, delta: Uint8Array]>
  cursors: Array<[shard: number, consumerGroup: string, cursor: Uint8Array]>
  ack: boolean
  overdue?: boolean | undefined
  /** These are sent with the first batch, so that no delta is merged before its notes arrive. */
  traces?: TraceNote[] | undefined
}

interface SizedBatch {
  readonly group: number
  readonly batch: DeltaBatch
  readonly bytes: number
}

/** The approximate encoded overhead of a batch, and of each delta or cursor in it. */
const BATCH_BYTES = 96
const ITEM_BYTES = 16

/** A group whose writers wait for confirmations. */
export interface WantedAck {
  readonly group: number
  /** Whether to ask the receivers now, with an empty batch if there is nothing to publish. */
  readonly isDue: boolean
  /** Set if a writer has waited for intervals.minReminderMs. */
  readonly isOverdue?: true
}

export class Outbox {
  readonly #context: CacheContext
  readonly #peers: Pick<CachePeers, 'all' | 'groupAt'>
  /**
   * Replaced after each flush, because the internal tables of a reused Map would retain its deltas.
   */
  #waiting = new Map<number, WaitingBatch>()
  readonly #sequences = new Map<number, number>()
  /** The batches that are kept for resending, oldest first across all groups. */
  readonly #kept = new Map<number, { batch: DeltaBatch, bytes: number }>()
  #keptBytes = 0

  constructor (context: CacheContext, peers: Pick<CachePeers, 'all' | 'groupAt'>) {
    this.#peers = peers
    this.#context = context
  }

  addDelta (shard: number, delta: Uint8Array, notes?: readonly TraceNote[]): void {
    const waiting = this.#pendingOf(this.#context.topology.groupOf(shard))
    waiting.deltas.push([shard, delta])
    if (notes !== undefined) waiting.traces = (waiting.traces ?? []).concat(notes)
  }

  addCursor (shard: number, consumerGroup: string, cursor: Uint8Array): void {
    this.#pendingOf(this.#context.topology.groupOf(shard)).cursors.push([shard, consumerGroup,
      cursor])
  }

  /** The last sequence published for a group; 0 before the first. */
  sequence (group: number): number {
    return this.#sequences.get(group) ?? 0
  }

  get isEmpty (): boolean {
    return this.#waiting.size === 0
  }

  /** The number and size of the batches that are kept for resending. */
  get kept (): { readonly batches: number, readonly bytes: number } {
    return { batches: this.#kept.size, bytes: this.#keptBytes }
  }

  #pendingOf (group: number): WaitingBatch {
    let waiting = this.#waiting.get(group)
    if (waiting === undefined) {
      this.#waiting.set(group, waiting = { deltas: [], cursors: [], ack: false })
    }
    return waiting
  }

  /**
   * Publishes all pending batches. If the transport drops or refuses a batch, its sequence is still
   * used, so receivers see the gap with the next one. A batch that is too large to send is
   * reported, and not published again.
   * @param wanted the groups whose receivers should confirm
   * @returns the last published sequence of each of these groups
   */
  publish (wanted: readonly WantedAck[] = []): Map<number, number> {
    for (const { group, isDue, isOverdue } of wanted) {
      const waiting = isDue ? this.#pendingOf(group) : this.#waiting.get(group)
      if (waiting === undefined) continue
      waiting.ack = true
      if (isOverdue) waiting.overdue = true
    }
    const { maxPartBytes, maxBatchOverheadBytes, maxCursorsPerCommit } = this.#context.limits
    const capacity = { maxBytes: maxPartBytes - maxBatchOverheadBytes, maxItems: Infinity }
    const few = { maxBytes: capacity.maxBytes, maxItems: maxCursorsPerCommit }
    const unsent = new Map<string, SizedBatch[]>()
    const all = this.#waiting
    this.#waiting = new Map()
    for (const [group, waiting] of all) {
      const { deltas, cursors, ack, overdue } = waiting
      if (deltas.length + cursors.length === 0) this.#enqueue(group, waiting, 0, unsent)
      for (
        const { items, bytes } of packIntoBatches(deltas, ([, delta]) => delta.length, capacity)
      ) {
        const { traces } = waiting
        this.#enqueue(group, { deltas: items, cursors: [], ack, overdue, traces }, bytes, unsent)
        if (traces !== undefined) waiting.traces = undefined
      }
      for (
        const { items, bytes } of packIntoBatches(cursors, ([, , cursor]) => cursor.length, few)
      ) {
        this.#enqueue(group, { deltas: [], cursors: items, ack, overdue }, bytes, unsent)
      }
    }
    for (const [peer, batches] of unsent) {
      for (const { items } of packIntoBatches(batches, ({ bytes }) => bytes, capacity)) {
        this.#send(peer, items)
      }
    }
    return new Map(wanted.map(({ group }) => [group, this.sequence(group)]))
  }

  #send (peer: string, batches: readonly SizedBatch[]): void {
    const { cache, self, messenger, subjects, onEvent } = this.#context
    const subject = subjects.deltas(cache, self.id, peer)
    try {
      messenger.send(subject, 'deltas', batches.map(({ group, batch }) => [group, batch]))
    } catch (error) {
      // A server that has restarted with a smaller message limit must not crash this process (SPEC
      // B4).
      onEvent({ type: 'handler-failed', subject, error })
    }
  }

  /** Assigns the next sequence to a batch, and queues the batch for each of its receivers. */
  #enqueue (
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
    // Avoid object spread: V8 builds such an object on a slow path, one property at a time.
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
    if (this.#kept.size > 0) this.#forget(this.#keyOf(group, oldest))
    // A node that joins later fetches the whole group, and its first heartbeat precedes that fetch.
    if (membership.members.size > 0) this.#keep(group, batch, bytes)
  }

  #keep (group: number, batch: DeltaBatch, ofDeltas: number): void {
    const bytes = ofDeltas + bytesOfNotes(batch.traces)
    const { maxResendBytes } = this.#context.limits
    this.#kept.set(this.#keyOf(group, batch.sequence), { batch, bytes })
    this.#keptBytes += bytes
    if (this.#keptBytes <= maxResendBytes) return // an iterator would walk over all deleted entries
    for (const name of this.#kept.keys()) {
      if (this.#keptBytes <= maxResendBytes) break
      this.#forget(name)
    }
  }

  #keyOf (group: number, sequence: number): number {
    return sequence * this.#context.topology.shape.groups + group
  }

  #forget (name: number): void {
    this.#keptBytes -= this.#kept.get(name)?.bytes ?? 0
    this.#kept.delete(name)
  }

  /** The batches of a group from a sequence on. Null if one of them is no longer kept. */
  batchesFrom (group: number, from: number): DeltaBatch[] | null {
    const batches: DeltaBatch[] = []
    for (let sequence = from; sequence <= this.sequence(group); sequence++) {
      const kept = this.#kept.get(this.#keyOf(group, sequence))
      if (kept === undefined) return null
      batches.push(kept.batch)
    }
    return batches
  }
}
