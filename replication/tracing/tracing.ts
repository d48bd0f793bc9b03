/**
 * The Tracing port, and the form in which a context travels: the text of a W3C `traceparent`. The
 * one adapter is node/tracing/open-telemetry.ts. No `tracestate` travels, and no baggage.
 *
 *   write --> forward --> take            on the way to a replica
 *     '-- along the record --> receive, process
 *
 *   invariants   a process without the port begins no span, and puts no context of its own on
 *                the wire
 *                only the context of a sampled span travels
 *                a context that is lost or malformed changes no outcome of a write or a poll
 */
import * as v from '../../engine/checks/schema.js'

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
