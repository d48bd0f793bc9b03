/** The loop over batches. Its consumer is registered while it runs, and reports why it ends. */
import { interruptible } from '../../engine/calls/endable.js'
import { timeSlicerOf } from '../../engine/turns.js'
import type { ConsumerContext } from '../context.js'
import { withMissedDeletes } from '../cursors/gone-keys.js'
import type { EndReason } from '../events.js'
import { Consumer } from './consumer.js'
import { traceReceipt } from './delivery-spans.js'
import type { CheckedOptions, ConsumedBatch } from './options.js'

/**
 * The consumer starts at the first step of the iteration.
 * @param closing aborted when the node or client closes, which ends the iteration
 */
export function consumeChecked (
  context: ConsumerContext,
  options: CheckedOptions,
  closing: AbortSignal
): AsyncGenerator<ConsumedBatch, void, undefined> {
  return interruptible(returned => batchesOf(context, options, closing, returned))
}

async function* batchesOf (
  context: ConsumerContext,
  options: CheckedOptions,
  closing: AbortSignal,
  returned: AbortSignal
): AsyncGenerator<ConsumedBatch, void, undefined> {
  const consumer = new Consumer(context, options, closing)
  context.consumers.add(consumer)
  let why: EndReason = 'stopped'
  let problem: unknown
  try {
    await consumer.start(returned)
    for (;;) {
      let next: ConsumedBatch | EndReason | null = await consumer.next()
      if (typeof next === 'string') {
        why = next
        if (why === 'stalled') options.onStalled?.()
        return
      }
      if (options.knownKeys !== undefined && next.resets.length > 0) {
        const { ending } = consumer
        const changes = await withMissedDeletes(context, next, options.knownKeys, ending)
          .catch((error: unknown) => {
            if (!ending.aborted) throw error
          })
        if (changes === undefined || ending.aborted) continue
        Object.assign(next, { changes })
      }
      traceReceipt(context, options.group, next.changes)
      yield next
      next = null // otherwise an idle consumer would retain its last batch
    }
  } catch (error) {
    why = 'error'
    problem = error
    throw error
  } finally {
    context.consumers.remove(consumer)
    await consumer.close(why, problem)
    await timeSlicerOf(context.ports).giveWay(0) // as Turns.atEnd does for a promise
  }
}
