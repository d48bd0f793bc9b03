/** The spans of a consumer: one for each batch, and one for each call of a handler (SPEC O3). */
import type { Change } from '../../engine/changes.js'
import { spanned } from '../../replication/tracing/tracing.js'
import type { ConsumerContext } from '../context.js'

/**
 * Marks the moment at which a batch is given out. A batch without contexts has no span: it would
 * lead nowhere.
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
 * The handler with a span around each call; the handler itself where tracing is off. The span is a
 * child of the last write, so that one trace leads from the put to its effect.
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
    return spanned(span, () => span.within(() => handler(change, terms)))
  }
}
