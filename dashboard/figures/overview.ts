/** The answer to `/api/overview`: all that the page shows without leave to read records. */
import type { IndexDeclaration } from '../../engine/query/query.js'
import type { Health } from '../../node/observe/health.js'
import type { CacheShape } from '../../replication/membership/cache-shape.js'
import type { Spread } from '../../replication/places/spread.js'
import type { ViewedNode } from './cluster-view.js'
import type { LookedGroups } from './group-looks.js'
import type { JournalRow } from './journal.js'
import type { Looked } from './shared-look.js'

export interface CacheCopies extends CacheShape {
  readonly name: string
  /** Placement groups without a proven holder, and with fewer of them than `replicas`. */
  readonly unheld: number
  readonly short: number
}

export interface ViewedCache extends CacheCopies {
  readonly indexes: IndexDeclaration
  /** Absent where no node of the cache has a zone or host. */
  readonly spread?: Spread
  /** Absent where the node is told not to look at the lag. */
  readonly consumers?: Looked<LookedGroups>
}

export interface ClusterFigures {
  readonly cluster: string
  readonly node: string
  readonly version: string
  /** By the wall clock of the node. */
  readonly atMs: number
  readonly health: Health
  readonly nodes: readonly ViewedNode[]
  /** Nodes that fell silent within the last hour, or whose stores are waited for. */
  readonly gone: readonly string[]
  /** Those of them that fell silent within the last minute, or are waited for. */
  readonly missed: readonly string[]
  /** Other nodes that were first seen to tell of a loss in a cache within the last hour. */
  readonly losses: ReadonlyArray<{ readonly node: string, readonly cache: string }>
  /** Those that this node runs. */
  readonly caches: readonly ViewedCache[]
  /** Those that only other nodes run. */
  readonly otherCaches: readonly CacheCopies[]
  /** Those that any node in view runs. */
  readonly cacheNames: readonly string[]
  readonly events: readonly JournalRow[]
}

/** Something that is wrong now. */
export interface Trouble {
  readonly severity: 'critical' | 'warning'
  /** The rule of docs/monitoring/alerts.yml that fires if it lasts. */
  readonly alert: string
  readonly text: string
  /** Commands stand between backticks. */
  readonly advice: string
}

export interface Overview extends ClusterFigures {
  /** The critical ones first. */
  readonly troubles: readonly Trouble[]
  /** Whether some look has not ended yet, so that no trouble does not mean that all is well. */
  readonly isPartial: boolean
}
