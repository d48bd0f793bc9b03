/**
 * Trace contexts on the way from a writer to a replica (SPEC O2). A batch has writes of many
 * traces, but a message has only one `traceparent` header. So the header names the span of the
 * batch, and the batch lists the context of each write by its index.
 */
import { isPlainObject } from '../../engine/checks/plain.js'
import * as v from '../../engine/checks/schema.js'
import type { Write } from '../../engine/write/write.js'
import { isTraceparent, withSpan, Traceparent, tracesOf, type Tracing } from './tracing.js'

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
