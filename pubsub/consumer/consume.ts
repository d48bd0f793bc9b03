/**
 * Consuming as a loop over batches. The consumer behind the loop is listed as long as it runs, and
 * says when and why it ends.
 */
import { endable } from '../../engine/calls/endable.js'
import { turnsOf } from '../../engine/turns.js'
import type { ConsumerContext } from '../context.js'
import { withGoneKeys } from '../cursors/gone-keys.js'
import type { EndReason } from '../events.js'
import { Consumer } from './consumer.js'
import { traceReceipt } from './delivery-spans.js'
import type { CheckedOptions, ConsumedBatch } from './options.js'

/**
 * The consumer begins with the first step of the loop.
 * @param closing aborted when the node or client closes: the iteration ends
 */
export function consumeChecked (
  context: ConsumerContext,
  options: CheckedOptions,
  closing: AbortSignal
): AsyncGenerator<ConsumedBatch, void, undefined> {
  return endable(returned => batchesOf(context, options, closing, returned))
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
        const changes = await withGoneKeys(context, next, options.knownKeys, ending)
          .catch((error: unknown) => {
            if (!ending.aborted) throw error
          })
        if (changes === undefined || ending.aborted) continue
        Object.assign(next, { changes })
      }
      traceReceipt(context, options.group, next.changes)
      yield next
      next = null // an idle consumer would keep its last batch
    }
  } catch (error) {
    why = 'error'
    problem = error
    throw error
  } finally {
    context.consumers.remove(consumer)
    await consumer.close(why, problem)
    await turnsOf(context.ports).giveWay(0) // as Turns.atEnd does for a promise
  }
}
