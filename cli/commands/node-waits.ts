/**
 * Tells the log when a node that was ready has to wait again, as for the only holders of a
 * placement group after they were killed (SPEC H9). Without it, only /readyz would say so.
 *
 *   ready --waits at two looks in a row--> told, and again for each new reason --> ready again
 *
 * One look is too few: each ordinary move of a placement group is a short wait.
 */
import { intervals } from '../../engine/timing.js'
import type { MillpondNode } from '../../node/life/local-node.js'
import type { Logger } from '../../node/observe/logger.js'

/** @returns ends the looks */
export function logWaits (node: Pick<MillpondNode, 'waitsFor'>, logger: Logger): () => void {
  let hasWaited = false
  let told: string | undefined
  const timer = setInterval(() => {
    const reason = node.waitsFor
    if (hasWaited && reason !== told) {
      if (reason === undefined) logger.warn({}, 'ready again')
      else logger.warn({ reason }, 'no longer ready')
      told = reason
    }
    hasWaited = reason !== undefined
  }, intervals.readyReportMs)
  return () => clearInterval(timer)
}
