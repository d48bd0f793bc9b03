import { intervals } from '../../engine/timing.js'
import type { MillpondNode } from '../../node/life/local-node.js'
import type { Logger } from '../../node/observe/logger.js'

/**
 * Logs when a node stops being ready, for example because the only replicas of a placement group
 * were killed (SPEC H9). Otherwise only /readyz would show it. Each new reason is logged, and so is
 * the return to readiness.
 *
 * The node must be waiting at two checks in a row, because every ordinary move of a placement group
 * causes a short wait.
 * @returns a function that stops the checks
 */
export function logReadinessChanges (node: Pick<MillpondNode, 'waitsFor'>, logger: Logger): () => void {
  let hasWaited = false
  let loggedReason: string | undefined
  const timer = setInterval(() => {
    const reason = node.waitsFor
    if (hasWaited && reason !== loggedReason) {
      if (reason === undefined) logger.warn({}, 'ready again')
      else logger.warn({ reason }, 'no longer ready')
      loggedReason = reason
    }
    hasWaited = reason !== undefined
  }, intervals.readyReportMs)
  return () => clearInterval(timer)
}
