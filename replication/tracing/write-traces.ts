/**
 * Contexts on the way from a writer to a holder (SPEC O2). A batch has writes of many traces, and a
 * message has one `traceparent` header. So the header names the span of the batch, and the batch
 * lists the context of each write by its place.
 */
import { isPlainObject } from '../../engine/checks/plain.js'
import * as v from '../../engine/checks/schema.js'
import type { Write } from '../../engine/write/write.js'
import { isTraceparent, spanned, Traceparent, tracesOf, type Tracing } from './tracing.js'

export const WriteTraces = tracesOf(v.tuple([v.count, Traceparent]))
export type WriteTraces = Array<[place: number, traceparent: string]>

/** Undefined where no write has a context. */
export function tracesIn (writes: ReadonlyArray<{ write: Write }>): WriteTraces | undefined {
  let traces: WriteTraces | undefined
  writes.forEach(({ write: { traceparent } }, place) => {
    if (traceparent !== undefined) (traces ??= []).push([place, traceparent])
  })
  return traces
}

/** Gives the writes that have arrived their contexts again. */
export function withTraces<W extends object> (writes: W[], traces: WriteTraces | undefined): W[] {
  for (const [place, traceparent] of traces ?? []) {
    const write = writes[place]
    if (write !== undefined) writes[place] = { ...write, traceparent }
  }
  return writes
}

/**
 * The span of a batch is a child of its first write that has a context: a sampler that follows the
 * parent then keeps it. It links to all of them.
 * @param send is given the value of the header
 */
export function forwarding<T> (
  { tracing, cache }: { readonly tracing?: Tracing | undefined, readonly cache: string },
  holder: string,
  { traces, count }: { readonly traces?: WriteTraces | undefined, readonly count: number },
  send: (traceparent?: string) => Promise<T>
): Promise<T> {
  if (traces === undefined || tracing === undefined) return send()
  const links = traces.map(([, traceparent]) => traceparent)
  const span = tracing.begin({ step: 'forward', cache, parent: links[0], links, count, holder })
  return spanned(span, () => send(span.traceparent))
}

type TakeBatch = (batch: unknown, subject: string, inbox: string, header?: string) => unknown

const TracedBatch = v.object({ cache: v.string(), traces: WriteTraces })

/**
 * Puts a span around each batch that has contexts. Where the transport has no headers, the span is
 * a child of the first write.
 */
export function taking (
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
    return spanned(tracing.begin({ step: 'take', cache, parent, links }), () => take(batch))
  }
}
