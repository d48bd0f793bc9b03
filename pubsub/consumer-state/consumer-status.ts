/** The current status of a consumer (SPEC C13). */
import type { ConsumerStatus } from '../requests/status-protocol.js'
import type { ConsumerScope } from './scope.js'

/** The stats of a consumer that has not yet discovered a node that runs its cache. */
const EMPTY_STATS = {
  shards: 0,
  cursors: 0,
  dirtyShards: 0,
  behindShards: 0,
  groupsWithoutHolder: 0,
  uncommittedShards: 0
} as const

export function statusOfConsumer (scope: ConsumerScope, uncommitted: () => number): ConsumerStatus {
  const { context: { router }, unheld, behindShards, report } = scope
  if (router.isUndiscovered) return { ...report.status(), ...EMPTY_STATS }
  const { positions } = scope
  return {
    ...report.status(),
    shards: scope.shardCount,
    cursors: positions.cursorCount,
    dirtyShards: positions.dirtyCount,
    behindShards: behindShards.size,
    groupsWithoutHolder: unheld.count,
    uncommittedShards: uncommitted()
  }
}
