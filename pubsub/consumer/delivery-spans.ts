/**
 * Tracing: a consumer has one span for each batch, and one for each call of a handler (SPEC O3).
 */
import type { Change } from '../../engine/changes.js'
import { withSpan } from '../../replication/tracing/tracing.js'
import type { ConsumerContext } from '../context.js'

/**
 * Records the delivery of a batch. A batch without trace contexts gets no span, because that would
 * link to nothing.
 */
export function traceReceipt (
  { tracing, router: { cache } }: ConsumerContext,
  consumerGroup: string,
  changes: readonly Change[]
): void {
  if (tracing === undefined) return
  const links = changes.flatMap(({ traceparents }) => traceparents ?? [])
  if (links.length === 0) return
  tracing.begin({ step: 'receive', cache, consumerGroup, links, count: changes.length }).end()
}

/**
 * Wraps each call of the handler in a span, if tracing is on. The span is a child of the last
 * write, so that one trace leads from the put to its effect.
 */
export function tracedHandler<Terms extends { readonly attempt: number }> (
  { tracing, router: { cache } }: ConsumerContext,
  consumerGroup: string,
  handler: (change: Change, terms: Terms) => unknown
): typeof handler {
  if (tracing === undefined) return handler
  return (change, terms) => {
    const { shard, traceparents: links } = change
    const of = { cache, consumerGroup, shard, attempt: terms.attempt }
    const span = tracing.begin({ step: 'process', ...of, parent: links?.at(-1), links })
    return withSpan(span, () => span.within(() => handler(change, terms)))
  }
}
