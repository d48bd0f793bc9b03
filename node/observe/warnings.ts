import { messageOf, messageWithCauses } from '../../engine/base/thrown.js'
import { MillpondError } from '../../engine/errors.js'
import { limits, type Limits } from '../../engine/limits.js'
import type { MillpondEvent, OnMillpondEvent } from '../events.js'

type LossEvent = Extract<MillpondEvent, { type: 'write-failed' | 'drain-ended' | 'data-lost' }>

export function warn (message: string): void {
  process.emitWarning(message, 'MillpondWarning')
}

/**
 * The listener for a program that has none. It warns of the first failed write of each code and
 * cache, the first loss of a store, an unfinished handover, a handler that keeps failing, and a
 * wait for NATS or for other nodes.
 * @param emit replaces the process warning in tests
 */
export function warningListener (
  { maxFailureCodes }: Pick<Limits, 'maxFailureCodes'>,
  emit: (message: string) => void = warn
): OnMillpondEvent {
  const codes = new Set<string>()
  /** Two for each cache that the node runs. */
  const losses = new Set<string>()
  let hasWarnedOfRetries = false
  let hasWarnedOfWait = false
  return event => {
    if (event.type === 'write-failed') {
      const code = event.error instanceof MillpondError ? event.error.code : ''
      const kind = `${event.cache} ${code}`
      if (codes.has(kind) || codes.size >= maxFailureCodes) return
      codes.add(kind)
      emit(warningOf(event))
    } else if (event.type === 'drain-ended' || event.type === 'data-lost') {
      const kind = `${event.cache} ${event.type}`
      if (losses.has(kind)) return
      losses.add(kind)
      emit(warningOf(event))
    } else if (event.type === 'waiting-for-nodes') {
      emit(event.reason)
    } else if (event.type === 'waiting-for-nats' && !hasWarnedOfWait) {
      hasWarnedOfWait = true
      emit(`this node is waiting for NATS: ${event.reason}`)
    } else if (event.type === 'handler-threw' && !hasWarnedOfRetries) {
      if (event.outcome !== 'retry' || event.attempt < limits.handlerAttempts) return
      hasWarnedOfRetries = true
      emit(
        `the handler of group ${event.consumerGroup} keeps failing for ` +
          `${JSON.stringify(event.key)}, and is retried: ${messageWithCauses(event.error)}. To ` +
          'see further failures, pass onEvent'
      )
    }
  }
}

function warningOf (event: LossEvent): string {
  const { cache } = event
  if (event.type === 'write-failed') {
    const write = `a write of ${JSON.stringify(event.key)} in cache ${cache}`
    return `${write} failed: ${messageOf(event.error)}. Further failures of this kind are not ` +
      'reported. To see them, await the writes or flush(), or pass onEvent'
  }
  if (event.type === 'drain-ended') {
    return 'this node is closing before other nodes have all its data of cache ' +
      `${cache}. The rest is only in its data directory, or is lost if it has none`
  }
  return `cache ${cache} continues without the stores of ${event.nodes.join(', ')}, so writes ` +
    'that only they had are lost. To see further losses, pass onEvent'
}
