/**
 * TracedDispatcher is used if tracing is enabled. Each call has a span until its write concern is
 * reached, and its writes carry the context of that span (SPEC O2). It is a subclass so that the
 * plain dispatcher has no branch for tracing.
 */
import { NO_NAMES } from '../../engine/row/shape.js'
import { isPut, type Write } from '../../engine/write/write.js'
import type { OpenSpan, Tracing } from '../../replication/tracing/tracing.js'
import type { WriteCall } from '../cache/write-call.js'
import { WriteDispatcher, type WriteDispatcherOptions } from '../cache/write-dispatcher.js'
import type { AckOptions } from '../cache/write-options.js'

export class TracedDispatcher extends WriteDispatcher {
  readonly #tracing: Tracing
  readonly #cache: string

  constructor (options: WriteDispatcherOptions, tracing: Tracing) {
    super(options)
    this.#tracing = tracing
    this.#cache = options.name
  }

  override start (write: Write, options: AckOptions): WriteCall {
    const operation = operationOf(write)
    const span = this.#tracing.begin({ step: 'write', operation, cache: this.#cache })
    return endSpanWithCall(span, () => super.start(withTraceparent(write, span), options), ({ done }) => done)
  }

  override sendAll (writes: readonly Write[], options: AckOptions): Promise<void> {
    const operation = writes.every(isPut) ? 'put' : 'patch'
    const count = new Set(writes.map(({ key }) => key)).size
    const span = this.#tracing.begin({ step: 'write', operation, cache: this.#cache, count })
    const send = () => super.sendAll(writes.map(write => withTraceparent(write, span)), options)
    return endSpanWithCall(span, send, done => done)
  }
}

/**
 * Returns the original call instead of a derived promise, because the original's rejection is
 * already handled and reported.
 */
function endSpanWithCall<Call> (span: OpenSpan, send: () => Call, doneOf: (call: Call) => Promise<void>) {
  try {
    const call = send()
    doneOf(call).then(() => span.end(), (error: unknown) => span.end({ error }))
    return call
  } catch (error) {
    span.end({ error })
    throw error
  }
}

function withTraceparent (write: Write, { traceparent }: OpenSpan): Write {
  return traceparent === undefined ? write : { ...write, traceparent }
}

function operationOf (write: Write): string {
  if (write.operations !== undefined) return write.operations[0]?.kind ?? 'add'
  if (write.clears === true) return 'replace'
  if (write.row.shape === NO_NAMES) return 'delete'
  return isPut(write) ? 'put' : 'unset'
}
