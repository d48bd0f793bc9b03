/**
 * The Tracing port, and the propagation of trace contexts from a writer through the replicas to a
 * consumer. A context is sent as the text of a W3C `traceparent`, without `tracestate` or baggage.
 * The one adapter is node/observe/open-telemetry.ts.
 *
 *   write --> forward --> take            on the way to a replica
 *     '-- with the record --> receive, process
 *
 * Invariants:
 * - A process without the port begins no span, and sends no context of its own.
 * - Only the context of a sampled span is sent.
 * - A lost or malformed context never changes the outcome of a write or a poll.
 */
import { detachedText } from '../../engine/base/bytes.js'
import type { StateVector } from '../../engine/base/state-vector.js'
import { isPlainObject } from '../../engine/checks/arguments.js'
import * as v from '../../engine/checks/schema.js'
import type { Cursor } from '../../engine/cursor.js'
import type { Limits } from '../../engine/limits.js'
import { decodeEntries } from '../../engine/log/update.js'
import type { Write } from '../../engine/write/write.js'

/** Version 00, ids that are not all zeros, and the flag "sampled". */
const SAMPLED = /^00-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f][13579bdf]$/

export const TRACEPARENT_CHARS = 55

export const Traceparent = v.pipe(v.string(), v.regex(SAMPLED))

export function isTraceparent (text: unknown): text is string {
  return typeof text === 'string' && SAMPLED.test(text)
}

/**
 * The schema of a message's `traces`. A malformed value reads as empty, so that the rest is still
 * used.
 */
export function tracesOf<Item extends v.GenericSchema> (item: Item) {
  return v.optional(v.fallback(v.array(item), () => []))
}

export interface SpanStart {
  readonly step: 'write' | 'forward' | 'take' | 'receive' | 'process'
  /** Default: the step. */
  readonly operation?: string
  readonly cache: string
  /** Default: for a write, the program's active span. Other steps have no default parent. */
  readonly parent?: string | undefined
  readonly links?: readonly string[] | undefined
  /** The number of records, if the span covers a batch. */
  readonly count?: number
  readonly consumerGroup?: string
  readonly shard?: number
  /** The node that writes are sent to. */
  readonly replica?: string
  /** The attempt number of a handler, from 1. */
  readonly attempt?: number
}

export interface OpenSpan {
  /** Undefined if the span is not sampled. */
  readonly traceparent: string | undefined
  /** Spans that the program begins in `run` are children of this one. */
  within<T>(run: () => T): T
  end(failure?: { readonly error: unknown }): void
}

/** No method of the port or of a span throws, except that `within` passes on what `run` throws. */
export interface Tracing {
  begin(start: SpanStart): OpenSpan
}

/** Runs the work, and then ends the span with its outcome. @throws what the work throws */
export async function withSpan<T> (span: OpenSpan, work: () => T): Promise<Awaited<T>> {
  try {
    const result = await work()
    span.end()
    return result
  } catch (error) {
    span.end({ error })
    throw error
  }
}

/*
 * Trace contexts on the way from a writer to a replica (SPEC O2). A batch has writes of many
 * traces, but a message has only one `traceparent` header. So the header names the span of the
 * batch, and the batch lists the context of each write by its index.
 */

export const WriteTraces = tracesOf(v.tuple([v.count, Traceparent]))
export type WriteTraces = Array<[place: number, traceparent: string]>

/** Lists the contexts of the writes. Returns undefined if no write has one. */
export function tracesIn (writes: ReadonlyArray<{ write: Write }>): WriteTraces | undefined {
  let traces: WriteTraces | undefined
  writes.forEach(({ write: { traceparent } }, index) => {
    if (traceparent !== undefined) (traces ??= []).push([index, traceparent])
  })
  return traces
}

/** Reattaches the contexts to the received writes. */
export function withTraces<W extends object> (writes: W[], traces: WriteTraces | undefined): W[] {
  for (const [index, traceparent] of traces ?? []) {
    const write = writes[index]
    if (write !== undefined) writes[index] = { ...write, traceparent }
  }
  return writes
}

/**
 * Puts a span around the sending of a batch. The span is a child of the first traced write, so that
 * a parent-based sampler keeps it, and it links to all traced writes.
 * @param send receives the value of the `traceparent` header
 */
export function traceForward<T> (
  { tracing, cache }: { readonly tracing?: Tracing | undefined, readonly cache: string },
  replica: string,
  { traces, count }: { readonly traces?: WriteTraces | undefined, readonly count: number },
  send: (traceparent?: string) => Promise<T>
): Promise<T> {
  if (traces === undefined || tracing === undefined) return send()
  const links = traces.map(([, traceparent]) => traceparent)
  const span = tracing.begin({ step: 'forward', cache, parent: links[0], links, count, replica })
  return withSpan(span, () => send(span.traceparent))
}

type TakeBatch = (batch: unknown, subject: string, inbox: string, header?: string) => unknown

const TracedBatch = v.object({ cache: v.string(), traces: WriteTraces })

/**
 * Puts a span around each received batch that has contexts. If the transport has no headers, the
 * span is a child of the first traced write.
 */
export function traceReceive (
  tracing: Tracing | undefined,
  take: (batch: unknown) => Promise<unknown>
): TakeBatch {
  if (tracing === undefined) return take
  return (batch, _subject, _inbox, header) => {
    const isTraced = isPlainObject(batch) && batch['traces'] !== undefined
    const parsed = isTraced ? v.safeParse(TracedBatch, batch) : undefined
    if (parsed?.success !== true) return take(batch)
    const { cache, traces = [] } = parsed.output
    const links = traces.map(([, traceparent]) => traceparent)
    const parent = isTraceparent(header) ? header : links[0]
    if (parent === undefined) return take(batch)
    return withSpan(tracing.begin({ step: 'take', cache, parent, links }), () => take(batch))
  }
}

/*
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
