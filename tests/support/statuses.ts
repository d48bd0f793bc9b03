/** Parts of the status of a node that is idle, and has not repaired or scrubbed anything. */
import type { CacheStatus, NodeStatus } from '../../pubsub/protocol/status.js'

export const NO_MAINTENANCE: Pick<
  CacheStatus,
  'repair' | 'scrub' | 'writesPerSecond' | 'readsPerSecond'
> = {
  writesPerSecond: 0,
  readsPerSecond: 0,
  repair: { rounds: 0, bytes: {}, boundBytes: 0, waitingGroups: 0, repairedShards: {}, recent: [] },
  scrub: {
    periodMs: 0,
    rounds: 0,
    compared: 0,
    partlyComparedShards: 0,
    uncomparedShards: 0,
    differingShards: 0,
    differing: []
  }
}

const PACE = { heartbeatMs: 500, failureTimeoutMs: 3000 }
export const DEFAULT_TIMING: NodeStatus['timing'] = { ...PACE, configured: PACE }
