/**
 * The trace contexts of the latest traced writes to each record, in the memory of a replica (SPEC
 * O3, O4). A note holds a context and the dot of the entry that its write became. So any replica
 * can tell from a cursor alone whether a consumer has seen the write, and needs no state for that
 * consumer.
 *
 *   taking --> waits for its dot --logged--> note --> outbox --> keep, at the other replicas
 *                  '--flushed without an entry--> gone       '--> unseen, in a poll
 *
 * Invariants:
 * - Notes are neither logged nor stored, so no digest depends on them.
 * - There are at most limits.maxTracesPerRecord notes for a record, and limits.maxTraceNotes in
 *   all.
 * - A node needs no Tracing port for this, and has no notes until a writer traces.
 */
import { detachedText } from '../../engine/base/own-text.js'
import type { StateVector } from '../../engine/base/state-vector.js'
import * as v from '../../engine/checks/schema.js'
import type { Cursor } from '../../engine/cursor.js'
import type { Limits } from '../../engine/limits.js'
import { decodeEntries } from '../../engine/log/update.js'
import { Traceparent, TRACEPARENT_CHARS, tracesOf } from './tracing.js'

export const TraceNotes = tracesOf(v.tuple([v.string(), v.count, v.count, Traceparent]))
export type TraceNote = [key: string, incarnation: number, clock: number, traceparent: string]

/** An upper bound for the two numbers and the CBOR framing of a note. */
const NUMBERS_BYTES = 20

/** Estimates the bytes that the notes add to a message. */
export function bytesOfNotes (notes: readonly TraceNote[] | undefined): number {
  return notes?.reduce((sum, [key]) => sum + key.length + NUMBERS_BYTES + TRACEPARENT_CHARS, 0) ?? 0
}

export class RecordTraces {
  readonly #limits: Limits
  /** By shard and key, the contexts of writes that are not logged yet. */
  readonly #waiting = new Map<number, Map<string, string[]>>()
  /** The number of contexts that were accepted since the last flush. */
  #accepted = 0
  /**
   * Two generations of notes by key. When the young one is full, the old one is dropped as a whole.
   */
  #young = new Map<string, readonly TraceNote[]>()
  #old = new Map<string, readonly TraceNote[]>()
  #youngNotes = 0

  constructor (limits: Limits) {
    this.#limits = limits
  }

  /**
   * Runs a write, and keeps its context until the write is logged.
   * @param write passes the write to its shard, which may log it at once
   * @throws what `write` throws. The context is not kept then
   */
  taking (shard: number, key: string, traceparent: string, write: () => void): void {
    const { maxTracesPerFlush, maxTracesPerRecord } = this.#limits
    const keys = this.#waiting.get(shard) ?? new Map<string, string[]>()
    const before = keys.get(key) ?? []
    if (before.length < maxTracesPerRecord && this.#accepted++ >= maxTracesPerFlush) return write()
    this.#waiting.set(shard, keys.set(key, [...before, traceparent].slice(-maxTracesPerRecord)))
    try {
      write()
    } catch (error) {
      if (keys.has(key)) keys.set(key, before)
      throw error
    }
  }

  /**
   * @returns the notes for a local delta, to be sent to the other replicas; undefined if it has
   *   none
   */
  logged (shard: number, delta: Uint8Array): TraceNote[] | undefined {
    const keys = this.#waiting.get(shard)
    if (keys === undefined) return undefined
    const notes: TraceNote[] = []
    const entries = decodeEntries(delta, this.#limits, (_, key) => keys.has(key()))
    for (const { key, incarnation, clock } of entries) {
      for (const each of keys.get(key) ?? []) notes.push([key, incarnation, clock, each])
      keys.delete(key)
    }
    // Otherwise every later delta of the shard would be decoded, until the next traced write.
    if (keys.size === 0) this.#waiting.delete(shard)
    this.keep(notes)
    return notes.length > 0 ? notes : undefined
  }

  /** Forgets the writes that produced no entry, such as a late event that changed nothing. */
  flushed (shards: { isLogged(shard: number): boolean }): void {
    if (this.#accepted === 0) return
    this.#accepted = 0
    for (const [shard, keys] of this.#waiting) {
      if (shards.isLogged(shard)) this.#waiting.delete(shard)
      else for (const waiting of keys.values()) this.#accepted += Math.max(1, waiting.length)
    }
  }

  /** Adds notes. Duplicates are ignored, because a batch of deltas may arrive twice. */
  keep (notes: readonly TraceNote[]): void {
    const { maxKeyBytes, maxTraceNotes, maxTracesPerRecord } = this.#limits
    for (const [given, incarnation, clock, traceparent] of notes) {
      if (given.length > maxKeyBytes) continue
      const before = this.#notesOf(given)
      const isKnown = before.some(note =>
        note[1] === incarnation && note[2] === clock && note[3] === traceparent
      )
      if (isKnown) continue
      const key = before[0]?.[0] ?? detachedText(given)
      const note: TraceNote = [key, incarnation, clock, detachedText(traceparent)]
      const after = [...before, note].slice(-maxTracesPerRecord)
      this.#youngNotes += after.length - (this.#young.get(key)?.length ?? 0)
      if (this.#youngNotes > maxTraceNotes / 2) {
        this.#old = this.#young
        this.#young = new Map()
        this.#youngNotes = after.length
      }
      this.#old.delete(key)
      this.#young.set(key, after)
    }
  }

  #notesOf (key: string): readonly TraceNote[] {
    return this.#young.get(key) ?? this.#old.get(key) ?? []
  }

  /**
   * The contexts of the writes that a delivery of this record covers, in their order of arrival.
   *
   * In a backlog, a cursor passes the entry of an overwritten write before the record is delivered.
   * So during a round the notes are compared with the start of the round, not with the current
   * position.
   * @param known the replica's state vector. A note may arrive before its delta is merged
   */
  unseen (key: string, { round, seen, retired }: Cursor, known: StateVector): string[] {
    const since = round?.since ?? seen
    const notes = this.#notesOf(key).filter(([, incarnation, clock]) =>
      clock >= (since.get(incarnation) ?? retired.get(incarnation) ?? 0) &&
      clock < (known.get(incarnation) ?? 0)
    )
    return [...new Set(notes.map(note => note[3]))]
  }
}
