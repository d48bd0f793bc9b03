import type { DepartedNode, NodeStatus } from '../../pubsub/requests/status-protocol.js'
import { age } from './status-consumers.js'

export function describeDeparture ({ node, state, agoMs }: DepartedNode): string {
  if (state === 'unknown') return `${node} was unreachable a moment ago\n`
  return state === 'down'
    ? `${node} is down: its heartbeats stopped ${age(agoMs)} ago\n`
    : `${node} was stopped ${age(agoMs)} ago\n`
}

/** Empty unless the node is drained. */
export function describeDrain ({ node, isDrained, caches }: NodeStatus): string {
  if (isDrained !== true) return ''
  const left = Object.values(caches).reduce((sum, { held }) => sum + held.length, 0)
  return left === 0
    ? `${node} is drained and holds no data\n`
    : `${node} is draining: ${left} placement groups left\n`
}

/** Empty if the node uses the timing that it was configured with. */
export function describeTiming ({ node, timing }: NodeStatus): string {
  const { heartbeatMs, failureTimeoutMs, configured } = timing
  const isOwn = heartbeatMs === configured.heartbeatMs &&
    failureTimeoutMs === configured.failureTimeoutMs
  return isOwn
    ? ''
    : `${node} uses the heartbeat settings of slower nodes: heartbeat ${heartbeatMs} ms, ` +
      `failure timeout ${failureTimeoutMs} ms (its own are ${configured.heartbeatMs} ms ` +
      `and ${configured.failureTimeoutMs} ms)\n`
}
