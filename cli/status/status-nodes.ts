/** The lines of `millpond status` about nodes that are missing, drained, or use another timing. */
import type { DepartedNode, NodeStatus } from '../../pubsub/requests/status-protocol.js'
import { age } from './status-consumers.js'

export function describeDeparture ({ node, state, agoMs }: DepartedNode): string {
  if (state === 'unknown') return `${node} has not been heard for a moment\n`
  return state === 'down'
    ? `${node} is down: it fell silent ${age(agoMs)} ago\n`
    : `${node} was stopped ${age(agoMs)} ago\n`
}

/** Empty unless the node is drained. */
export function describeDrain ({ node, isDrained, caches }: NodeStatus): string {
  if (isDrained !== true) return ''
  const left = Object.values(caches).reduce((sum, { held }) => sum + held.length, 0)
  return left === 0
    ? `${node} is drained: it holds no data\n`
    : `${node} is draining: ${left} placement groups left\n`
}

/** Empty if the node uses the timing that it was configured with. */
export function describeTiming ({ node, timing }: NodeStatus): string {
  const { heartbeatMs, failureTimeoutMs, configured } = timing
  const isOwn = heartbeatMs === configured.heartbeatMs &&
    failureTimeoutMs === configured.failureTimeoutMs
  return isOwn
    ? ''
    : `${node} uses the timing of slower nodes: heartbeat ${heartbeatMs} ms, failure timeout ` +
      `${failureTimeoutMs} ms; its own timing is ${configured.heartbeatMs} ms, ` +
      `${configured.failureTimeoutMs} ms\n`
}
