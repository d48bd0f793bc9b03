/** The status that a node reports, and functions that summarize the statuses of several nodes. */
import * as v from '../../engine/checks/schema.js'
import { isInSync, type Phase } from '../../replication/membership/phases.js'

/**
 * A consumer that runs in the process whose status this is. Ages are in milliseconds, rounded down,
 * by that process's clock.
 */
const ConsumerStatus = v.object({
  cache: v.string(),
  consumerGroup: v.string(),
  /** `starting` while the consumer fetches its group's committed cursors. */
  phase: v.picklist(['starting', 'reading']),
  ageMs: v.count,
  /** The number of shards assigned to the consumer. */
  shards: v.count,
  /** Shards that have a cursor, because they were read at least once or had a committed one. */
  cursors: v.count,
  /** Shards that may have unread changes. */
  dirtyShards: v.count,
  /** Shards in which all replicas asked so far are behind the consumer's cursor. */
  behindShards: v.count,
  /** Placement groups that have no reachable replica. They can be neither read nor committed. */
  groupsWithoutHolder: v.count,
  /** Records delivered since the consumer started. */
  delivered: v.count,
  deliveredAgoMs: v.nullable(v.count),
  /**
   * Records delivered but not committed. Here and below, a commit counts even if it had no effect
   * (`consumer-reset` with `why: 'group'`).
   */
  uncommitted: v.count,
  /** Shards read further than the consumer has committed. */
  uncommittedShards: v.count,
  committedAgoMs: v.nullable(v.count),
  /** The last error after which the consumer carried on. */
  lastError: v.nullable(
    v.object({ code: v.string(), message: v.string(), agoMs: v.count })
  )
})
export type ConsumerStatus = v.InferOutput<typeof ConsumerStatus>

/** Totals since the node started: shards moved, their live entries, and the time taken. */
const ShardMoves = v.object({ shards: v.count, entries: v.count, tookMs: v.number() })

const ResidencyStatus = v.object({
  /**
   * Shards in memory (`resident`), shards only on disk (`cold`), and cold ones being loaded
   * (`hydrating`).
   */
  resident: v.count,
  cold: v.count,
  hydrating: v.count,
  /** The estimated memory of this cache, and below the budget for all caches of the node. */
  bytes: v.count,
  budgetBytes: v.count,
  /** True while writes are slowed or refused because shards are not evicted to disk fast enough. */
  isPressed: v.boolean(),
  /** True while the shards that were in memory before the restart are still being loaded. */
  isWarmingUp: v.boolean(),
  /**
   * If false, `records` and `liveEntries` are upper bounds, because cold shards have writes that
   * are not compacted yet.
   */
  areCountsExact: v.boolean(),
  /**
   * Gets, writes and replicated deltas since the node started that found their shard in memory
   * (`hits`) or only on disk (`misses`).
   */
  hits: v.count,
  misses: v.count,
  /** Stored deltas that are not yet compacted into a snapshot. A restart has to read each one. */
  tailDeltas: v.count,
  /** Placement groups whose cursors are not loaded yet. `consumerGroups` leaves them out. */
  unreadCursorGroups: v.count,
  spilled: ShardMoves,
  hydrated: ShardMoves
})
export type ResidencyStatus = v.InferOutput<typeof ResidencyStatus>

/** Anti-entropy repair of one cache since the node started. */
const RepairStatus = v.object({
  /** Comparisons with another node, each including the transfer of the differences. */
  rounds: v.count,
  /** Payload bytes of requests and replies, by `sketches`, `vectors` and `diffs`. */
  bytes: v.record(v.string(), v.count),
  /**
   * The theoretical minimum of those bytes: the missing entries and the numbers of their shards.
   */
  boundBytes: v.count,
  /** Placement groups that are waiting for a repair, or are not in sync yet. */
  waitingGroups: v.count,
  /** The number of repaired shards by cause. See docs/monitoring.md. */
  repairedShards: v.record(v.string(), v.count),
  /** The last repairs, the newest first, each with up to three of its shards. */
  recent: v.array(
    v.object({
      atMs: v.number(),
      peer: v.string(),
      cause: v.string(),
      shards: v.count,
      examples: v.array(v.count)
    })
  )
})

/** The link from this node to one other region. See docs/regions.md. */
const RegionStatus = v.object({
  region: v.string(),
  /** `linked`, `silent`, or `refused` for the reason in `detail`. */
  state: v.string(),
  detail: v.optional(v.string()),
  /**
   * Placement groups that this node fetches from the other region. `unfollowedGroups` counts those
   * for which it does not know what has changed there.
   */
  forwardedGroups: v.count,
  unfollowedGroups: v.count,
  /**
   * Shards with changes in the other region that have not arrived here. `failingShards` counts
   * those whose last transfer was not applied.
   */
  waitingShards: v.count,
  failingShards: v.count,
  /** Bytes received since the node started. `plainBytes` is their size before compression. */
  bytes: v.count,
  plainBytes: v.count,
  /** New entries received since the node started. `resets` counts full resyncs of a shard. */
  entries: v.count,
  resets: v.count
})

const CacheStatus = v.object({
  shards: v.count,
  groups: v.count,
  replicas: v.count,
  /**
   * An `s` for each split and an `m` for each merge. `parentsLeft` counts the old shards that have
   * yet to be replaced.
   */
  history: v.optional(v.string()),
  parentsLeft: v.optional(v.count),
  /** The error that kept the last attempt from replacing one of the old shards. */
  parentsKeptFor: v.optional(v.string()),
  /** The number of records in the shards on this node. */
  records: v.count,
  /**
   * The writes that make up those records. A record has one entry for each write that is still in
   * effect.
   */
  liveEntries: v.count,
  /** Overwritten entries that are still in memory on this node. */
  deadEntries: v.count,
  /** The indexed fields. Absent for none. */
  indexes: v.optional(v.record(v.string(), v.picklist(['equality', 'range']))),
  /** Memory use. Absent if shards cannot be evicted to disk, as on a node without `dataDir`. */
  residency: v.optional(ResidencyStatus),
  /** Writes that this node accepted, and below keys read from it, averaged over the last 5 s. */
  writesPerSecond: v.number(),
  readsPerSecond: v.number(),
  /** Replication lag: batches from other nodes that are known to exist but not yet merged. */
  lag: v.count,
  /** Bytes fetched from other nodes for joins and repairs since the node started. */
  fetchedBytes: v.count,
  /**
   * Shards that the running fetches still have to transfer. Only a few placement groups are fetched
   * at a time. The others are listed as `syncing` in `held`.
   */
  shardsToFetch: v.count,
  repair: RepairStatus,
  /** Absent if the cache is not shared with other regions. */
  regions: v.optional(v.array(RegionStatus)),
  /** Large shards that are being transferred to this node. The percentage is an estimate. */
  transfers: v.array(
    v.object({ shard: v.count, node: v.string(), bytes: v.count, percent: v.count })
  ),
  /**
   * Absent if repair has no rate limit on this node. Totals since it started: how long requests
   * waited for the limit, and the bytes that bypassed it because they were urgent.
   */
  repairLimits: v.optional(v.object({ waitedMs: v.number(), urgentBytes: v.count })),
  unstoredBytes: v.count,
  /** True while the last commit to the store has failed. */
  isStoreFailing: v.optional(v.boolean()),
  /** The placement groups of which this node has a replica. */
  held: v.array(
    v.object({
      group: v.count,
      phase: v.string(),
      owners: v.array(v.string()),
      /** Absent if the group was not in sync here when the records were counted. */
      records: v.optional(v.count),
      sequence: v.count,
      root: v.string()
    })
  ),
  /**
   * Consumer groups with committed cursors on this node, each with its number of such shards.
   * Sorted by name, and limited to `limits.maxStatusItems`.
   */
  consumerGroups: v.array(v.object({ name: v.string(), shards: v.count })),
  /** The number of groups that `consumerGroups` leaves out. */
  unlistedConsumerGroups: v.count,
  /**
   * Shards that cannot catch up until this node is upgraded, because a newer release wrote an entry
   * that it cannot read. Limited to `limits.maxStatusItems`.
   */
  unreadable: v.array(
    v.object({
      shard: v.count,
      key: v.string(),
      field: v.optional(v.string()),
      /** The code of the unknown field kind. Absent if the whole entry has an unknown format. */
      code: v.optional(v.count)
    })
  ),
  /** The number of shards that `unreadable` leaves out. */
  unlistedUnreadable: v.count,
  /** The scrub, which compares replicas in the background, since this node started. */
  scrub: v.object({
    /** The setting `timing.scrubPeriodMs`. */
    periodMs: v.number(),
    rounds: v.count,
    /** Completed comparisons of a shard. */
    compared: v.count,
    /** Shards whose last comparison left out records that were being written. */
    partlyComparedShards: v.count,
    /** Shards that could not be compared with all their replicas the last time. */
    uncomparedShards: v.count,
    /** Shards that differ and are not repaired. `differing` lists up to `limits.maxStatusItems`. */
    differingShards: v.count,
    differing: v.array(v.count),
    /**
     * Placement groups that are not handed over because replicas differ. Absent if there are none.
     */
    keptBackGroups: v.optional(v.count)
  }),
  /** Why the node does not yet have all the data that it should, as readable text. */
  waitsFor: v.optional(v.string()),
  /** Says which placement groups are not served because no replica can repair their damage. */
  damage: v.optional(v.string()),
  /** Unreachable nodes whose data no other node has taken over. */
  away: v.optional(v.array(v.string())),
  /** Placement groups that went on without a node that had their data, since this node started. */
  lostGroups: v.array(v.count)
})
export type CacheStatus = v.InferOutput<typeof CacheStatus>

/**
 * The placement groups whose ready replicas have different digests. Brief differences are normal
 * while writes arrive, because replicas are a few milliseconds apart.
 * @param statuses the status of one cache on each of its nodes
 */
export function groupsThatDiffer (statuses: readonly CacheStatus[]): number[] {
  const roots = new Map<number, Set<string>>()
  for (const { group, root, phase } of statuses.flatMap(({ held }) => held)) {
    if (phase === 'ready') roots.set(group, (roots.get(group) ?? new Set()).add(root))
  }
  return [...roots].filter(([, ofGroup]) => ofGroup.size > 1).map(([group]) => group)
}

const PaceStatus = v.object({ heartbeatMs: v.number(), failureTimeoutMs: v.number() })

/** A node that has left the cluster. */
const DepartedNode = v.object({
  node: v.string(),
  incarnation: v.count,
  /**
   * `stopped`: it shut down cleanly. `down`: its heartbeats stopped. `unknown`: the reporting node
   * is itself cut off, or was until a moment ago.
   */
  state: v.picklist(['stopped', 'down', 'unknown']),
  agoMs: v.count,
  /** False if it kept its data in memory. */
  hasDisk: v.boolean(),
  caches: v.record(v.string(), v.object({ shards: v.count, groups: v.count, replicas: v.count }))
})
export type DepartedNode = v.InferOutput<typeof DepartedNode>

export const NodeStatus = v.object({
  node: v.string(),
  incarnation: v.count,
  /** Absent if the node has no zone. */
  zone: v.optional(v.string()),
  host: v.optional(v.string()),
  /** Present while the node is drained. */
  isDrained: v.optional(v.boolean()),
  /**
   * Caches that had files in the data directory at startup, but that the node does not run. Absent
   * if none is known.
   */
  shelved: v.optional(v.array(v.string())),
  /** The nodes that this node can reach, including itself. */
  members: v.array(v.string()),
  /**
   * Nodes that left within the last hour or that a cache is still missing, unless `forget` has
   * removed them. Absent if there are none.
   */
  departed: v.optional(v.array(DepartedNode)),
  /**
   * The heartbeat interval and failure timeout in effect, which are the largest among the reachable
   * nodes. `configured` has this node's own settings.
   */
  timing: v.object({ ...PaceStatus.entries, configured: PaceStatus }),
  caches: v.record(v.string(), CacheStatus),
  /**
   * The consumers of all caches that run in the node's own process, up to `limits.maxStatusItems`.
   */
  consumers: v.array(ConsumerStatus),
  /** The number of consumers that `consumers` leaves out. */
  unlistedConsumers: v.count
})
export type NodeStatus = v.InferOutput<typeof NodeStatus>

/** The placement settings of a node after a change. */
export const NodePlace = v.object({
  /** For a drained node, the weight that applies again when the drain is undone. */
  weight: v.number(),
  zone: v.optional(v.string()),
  host: v.optional(v.string()),
  isDrained: v.boolean()
})
export type NodePlace = v.InferOutput<typeof NodePlace>

/* Cluster-wide totals from the status of each node, for the dashboard and `millpond status`. */

export interface CacheTotals {
  /** Each record counts once, however many replicas it has. */
  readonly records: number
  /** True if cold shards make `records` an upper bound. */
  readonly isUpperBound: boolean
  /** Placement groups that `records` leaves out, because no in-sync replica has counted them. */
  readonly uncountedGroups: number
  readonly writesPerSecond: number
  readonly readsPerSecond: number
  /** Batches of writes that replicas know to exist but have not merged yet. */
  readonly replicationLag: number
}

/** @param statuses the status of one cache on at least one node */
export function totalsOf (statuses: readonly CacheStatus[]): CacheTotals {
  const counts = new Map<number, { readonly records: number, readonly isExact: boolean }>()
  for (const { held, residency } of statuses) {
    const isExact = residency?.areCountsExact !== false
    for (const { group, phase, records } of held) {
      if (records === undefined || !isInSync(phase as Phase)) continue
      const best = counts.get(group)
      // Of two upper bounds, the lower one is nearer to the truth.
      if (best === undefined || (!best.isExact && (isExact || records < best.records))) {
        counts.set(group, { records, isExact })
      }
    }
  }
  const sum = (of: (status: CacheStatus) => number): number =>
    Math.round(statuses.reduce((total, status) => total + of(status), 0) * 10) / 10
  return {
    records: counts.values().reduce((total, { records }) => total + records, 0),
    isUpperBound: counts.values().some(({ isExact }) => !isExact),
    uncountedGroups: Math.max(0, (statuses[0]?.groups ?? 0) - counts.size),
    writesPerSecond: sum(it => it.writesPerSecond),
    readsPerSecond: sum(it => it.readsPerSecond),
    replicationLag: sum(it => it.lag)
  }
}

const CERTAINTY = { unknown: 0, down: 1, stopped: 2 }

/**
 * Merges the reports of several nodes about nodes that have left. For each name, the latest
 * departure counts. If reports of the same departure differ, the most certain one wins: a node that
 * received the goodbye knows more than one that did not.
 * @param present the nodes that the caller can reach; reports of their departure are ignored
 * @returns the departed nodes, sorted by name
 */
export function mergeDepartures (
  reports: ReadonlyArray<Pick<NodeStatus, 'departed'>>,
  present: ReadonlySet<string>
): DepartedNode[] {
  const merged = new Map<string, DepartedNode>()
  for (const report of reports.flatMap(({ departed = [] }) => departed)) {
    const known = merged.get(report.node)
    const isBetter = known === undefined || (known.incarnation === report.incarnation
      ? CERTAINTY[report.state] > CERTAINTY[known.state]
      : report.agoMs < known.agoMs)
    if (isBetter && !present.has(report.node)) merged.set(report.node, report)
  }
  return [...merged.values()].sort((a, b) => a.node < b.node ? -1 : 1)
}
