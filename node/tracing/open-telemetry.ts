/**
 * The Tracing port over OpenTelemetry, and the only file that knows its API. It is loaded when a
 * program asks for tracing. The SDK, the sampler and the exporter are the program's.
 *
 * Names and kinds follow the semantic conventions for messaging in one version (SPEC O6). These are
 * not stable yet, so the names stand here as texts, and a test holds them against that version.
 */
import { context, ROOT_CONTEXT, SpanKind, SpanStatusCode, trace, type Attributes, type Context,
  type Span, type SpanContext } from '@opentelemetry/api'
import { messageOf } from '../../engine/base/thrown.js'
import { MillpondError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { isTraceparent, type OpenSpan, type SpanStart,
  type Tracing } from '../../replication/tracing/tracing.js'
import { warn } from '../observe/warnings.js'

const CONVENTIONS_VERSION = '1.45.0'

/** Forward and take are a question and its answer: the write was counted as sent already. */
const STEPS: Record<SpanStart['step'], { readonly kind: SpanKind, readonly type?: string }> = {
  write: { kind: SpanKind.PRODUCER, type: 'send' },
  forward: { kind: SpanKind.CLIENT },
  take: { kind: SpanKind.SERVER },
  receive: { kind: SpanKind.CLIENT, type: 'receive' },
  process: { kind: SpanKind.CONSUMER, type: 'process' }
}

const NO_SPAN: OpenSpan = { traceparent: undefined, within: run => run(), end: () => {} }

/**
 * A mistake in the SDK, as in a processor of the program, is told once as a warning of the process.
 * @param name of the node or client
 */
export function openTelemetry (cluster: string, name: string, limits: Limits): Tracing {
  const schemaUrl = `https://opentelemetry.io/schemas/${CONVENTIONS_VERSION}`
  // It follows a provider that the program registers later.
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

/** The work of the library runs in timers, whose active span is that of some earlier call. */
function parentOf ({ step, parent }: SpanStart): Context {
  if (parent !== undefined) return trace.setSpanContext(ROOT_CONTEXT, spanContextOf(parent))
  return step === 'write' ? context.active() : ROOT_CONTEXT
}

/** No key and no value of a record: they may be personal. The API leaves out what is undefined. */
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
    'millpond.holder': start.holder,
    'millpond.attempt': start.attempt
  }
}

function end (span: Span, failure: { readonly error: unknown } | undefined): void {
  if (failure !== undefined) {
    const { error } = failure
    const name = error instanceof Error ? error.name : '_OTHER'
    // Without the message, which names keys.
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
