/**
 * Warnings of the process (`process.on('warning')`), for what a program may overlook: the mistakes
 * of a listener, and failed writes and lost data where nothing listens.
 */
import { messageOf } from '../../engine/base/thrown.js'
import { MillpondError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { OnMillpondEvent } from '../events.js'

export function warn (message: string): void {
  process.emitWarning(message, 'MillpondWarning')
}

/**
 * Listens where a program does not: the first failed write of each code and cache is a warning. So
 * is the first loss of a store, and a hand-over that did not end.
 * @param tell a warning of the process, but for tests
 */
export function warningOfLosses (
  { maxFailureCodes }: Pick<Limits, 'maxFailureCodes'>,
  tell: (message: string) => void = warn
): OnMillpondEvent {
  const codes = new Set<string>()
  /** Two for each cache that the node runs. */
  const losses = new Set<string>()
  const once = (told: Set<string>, kind: string, message: () => string): void => {
    if (told.has(kind)) return
    told.add(kind)
    tell(message())
  }
  return event => {
    if (event.type === 'write-failed' && codes.size < maxFailureCodes) {
      const { cache, key, error } = event
      once(
        codes,
        `${cache} ${error instanceof MillpondError ? error.code : ''}`,
        () =>
          `a write of ${JSON.stringify(key)} in cache ${cache} failed: ${
            messageOf(error)
          }; later ` +
          'ones of this kind are not told: await writes, await flush(), or give onEvent'
      )
    } else if (event.type === 'drain-ended') {
      once(
        losses,
        `${event.cache} ${event.type}`,
        () =>
          `this node closes before others had all of cache ${event.cache}: what they lack is in ` +
          'its data directory, or lost where it has none'
      )
    } else if (event.type === 'data-lost') {
      once(
        losses,
        `${event.cache} ${event.type}`,
        () =>
          `cache ${event.cache} goes on without the stores of ${
            event.nodes.join(', ')
          }, and lacks ` +
          'what only they had; later losses are not told: give onEvent'
      )
    }
  }
}
