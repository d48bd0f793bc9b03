/** The figures of a consumer as they are now (SPEC C13). */
import type { ConsumerStatus } from '../requests/status-protocol.js'
import type { ConsumerScope } from './scope.js'

/** The figures of a consumer before a node was heard of that runs its cache. */
const NOTHING_KNOWN = {
  shards: 0,
  cursors: 0,
  dirtyShards: 0,
  behindShards: 0,
  groupsWithoutHolder: 0,
  uncommittedShards: 0
} as const

export function statusOfConsumer (scope: ConsumerScope, uncommitted: () => number): ConsumerStatus {
  const { context: { router }, unheld, behindShards, report } = scope
  if (router.isUnheard) return { ...report.status(), ...NOTHING_KNOWN }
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
