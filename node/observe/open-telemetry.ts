/**
 * Implements the Tracing port with OpenTelemetry. This is the only file that uses that API, and it
 * is loaded only if tracing is enabled. The program supplies the SDK, the sampler and the exporter.
 *
 * Span names and kinds follow one version of the semantic conventions for messaging (SPEC O6).
 * Those are not stable yet, so the names are string literals here, and a test compares them with
 * that version.
 */
import { context, ROOT_CONTEXT, SpanKind, SpanStatusCode, trace, type Attributes, type Context,
  type Span, type SpanContext } from '@opentelemetry/api'
import { messageOf } from '../../engine/base/thrown.js'
import { MillpondError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { isTraceparent, type OpenSpan, type SpanStart,
  type Tracing } from '../../replication/transport/tracing.js'
import { warn } from '../events.js'

const CONVENTIONS_VERSION = '1.45.0'

/**
 * 'forward' and 'take' are the two sides of a request. They have no type, because the write already
 * counts as sent.
 */
const STEPS: Record<SpanStart['step'], { readonly kind: SpanKind, readonly type?: string }> = {
  write: { kind: SpanKind.PRODUCER, type: 'send' },
  forward: { kind: SpanKind.CLIENT },
  take: { kind: SpanKind.SERVER },
  receive: { kind: SpanKind.CLIENT, type: 'receive' },
  process: { kind: SpanKind.CONSUMER, type: 'process' }
}

const NO_SPAN: OpenSpan = { traceparent: undefined, within: run => run(), end: () => {} }

/**
 * An exception in the SDK, such as one from the program's span processor, is reported once as a
 * process warning.
 * @param name that of the node or client
 */
export function openTelemetry (cluster: string, name: string, limits: Limits): Tracing {
  const schemaUrl = `https://opentelemetry.io/schemas/${CONVENTIONS_VERSION}`
  // This tracer also works with a provider that the program registers later.
  const tracer = trace.getTracerProvider().getTracer('millpond', undefined, { schemaUrl })
  let hasWarned = false
  const guarded = <T>(call: () => T): T | undefined => {
    try {
      return call()
    } catch (error) {
      if (!hasWarned) warn(`tracing failed: ${messageOf(error)}; further failures are not reported`)
      hasWarned = true
      return undefined
    }
  }
  const begin = (start: SpanStart): OpenSpan => {
    const { step, operation = step, cache, links = [] } = start
    const parent = parentOf(start)
    const span = tracer.startSpan(`${operation} ${cache}`, {
      kind: STEPS[step].kind,
      attributes: attributesOf(start, cluster, name),
      links: [...new Set(links)].slice(0, limits.maxLinksPerSpan)
        .map(each => ({ context: spanContextOf(each) }))
    }, parent)
    return {
      traceparent: traceparentOf(span.spanContext()),
      within: run => context.with(trace.setSpan(parent, span), run),
      end: failure => guarded(() => end(span, failure))
    }
  }
  return { begin: start => guarded(() => begin(start)) ?? NO_SPAN }
}

/**
 * Only a write inherits the active span. Other work runs in timers, where the active span belongs
 * to some earlier call.
 */
function parentOf ({ step, parent }: SpanStart): Context {
  if (parent !== undefined) return trace.setSpanContext(ROOT_CONTEXT, spanContextOf(parent))
  return step === 'write' ? context.active() : ROOT_CONTEXT
}

/**
 * Keys and values are never included, because they may be personal data. The API omits undefined
 * attributes.
 */
function attributesOf (start: SpanStart, cluster: string, name: string): Attributes {
  return {
    'messaging.system': 'millpond',
    'messaging.operation.name': start.operation ?? start.step,
    'messaging.operation.type': STEPS[start.step].type,
    'messaging.destination.name': start.cache,
    'messaging.destination.partition.id': start.shard?.toString(),
    'messaging.consumer.group.name': start.consumerGroup,
    'messaging.batch.message_count': start.count,
    'messaging.client.id': name,
    'millpond.cluster': cluster,
    'millpond.holder': start.replica,
    'millpond.attempt': start.attempt
  }
}

function end (span: Span, failure: { readonly error: unknown } | undefined): void {
  if (failure !== undefined) {
    const { error } = failure
    const name = error instanceof Error ? error.name : '_OTHER'
    // The message is omitted, because it may contain keys.
    span.setAttribute('error.type', error instanceof MillpondError ? error.code : name)
    span.setStatus({ code: SpanStatusCode.ERROR })
  }
  span.end()
}

function traceparentOf ({ traceId, spanId, traceFlags }: SpanContext): string | undefined {
  if (traceFlags % 2 === 0) return undefined
  const text = `00-${traceId}-${spanId}-${traceFlags.toString(16).padStart(2, '0')}`
  return isTraceparent(text) ? text : undefined
}

function spanContextOf (traceparent: string): SpanContext {
  const [, traceId = '', spanId = '', flags = ''] = traceparent.split('-')
  return { traceId, spanId, traceFlags: Number.parseInt(flags, 16), isRemote: true }
}
