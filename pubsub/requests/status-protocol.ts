/** The status of a node, as it is asked for and answered. */
import * as v from '../../engine/checks/schema.js'

/**
 * A consumer of the process that was asked. Ages are in milliseconds, rounded down, by that
 * process's own clock.
 */
const ConsumerStatus = v.object({
  cache: v.string(),
  consumerGroup: v.string(),
  /** `starting` while it looks for the cursors its group has committed. */
  phase: v.picklist(['starting', 'reading']),
  ageMs: v.count,
  /** Shards of the cache; of a member, those that it is assigned. */
  shards: v.count,
  /** Shards with a cursor: read at least once, or begun at a committed cursor. */
  cursors: v.count,
  /** Shards that may hold changes and wait to be read. */
  dirtyShards: v.count,
  /** Shards of which the replicas asked so far have seen less than the consumer. */
  behindShards: v.count,
  /**
   * Placement groups of the cache that no node in view holds: nothing comes from these, and nothing
   * of them can be committed.
   */
  groupsWithoutHolder: v.count,
  /** Records given to the program since the consumer began. */
  delivered: v.count,
  deliveredAgoMs: v.nullable(v.count),
  /**
   * Records given to the program and not committed. A commit that did not count (`consumer-reset`
   * with why `group`) is taken for one, here and below.
   */
  uncommitted: v.count,
  /** Shards read further than the consumer has committed. */
  uncommittedShards: v.count,
  committedAgoMs: v.nullable(v.count),
  /** The last error the consumer went on after. */
  lastError: v.nullable(
    v.object({ code: v.string(), message: v.string(), agoMs: v.count })
  )
})
export type ConsumerStatus = v.InferOutput<typeof ConsumerStatus>

/** Since the node started: shards, their live entries, and the sum of the times that each took. */
const ShardMoves = v.object({ shards: v.count, entries: v.count, tookMs: v.number() })

const ResidencyStatus = v.object({
  /** Shards in memory, shards in the store only, and those of the latter that are to come back. */
  resident: v.count,
  cold: v.count,
  hydrating: v.count,
  /** About what the cache takes in memory, and what all caches of the node may take. */
  bytes: v.count,
  budgetBytes: v.count,
  /** Whether writers are slowed or refused, because spills are behind. */
  isPressed: v.boolean(),
  /** Whether the hot set of the last life is still on its way back. */
  isWarmingUp: v.boolean(),
  /** Where it is false, `records` and `liveEntries` are upper bounds: cold shards have tails. */
  areCountsExact: v.boolean(),
  /** Gets, writes and deltas since the node started: to a shard in memory, and to a cold one. */
  hits: v.count,
  misses: v.count,
  /** Deltas that no snapshot has yet. A start reads each of them. */
  tailDeltas: v.count,
  /** Placement groups whose cursors were not read yet: `consumerGroups` leaves these out. */
  unreadCursorGroups: v.count,
  spilled: ShardMoves,
  hydrated: ShardMoves
})
export type ResidencyStatus = v.InferOutput<typeof ResidencyStatus>

/** Anti-entropy on one cache, since the node started. */
const RepairStatus = v.object({
  /** Comparisons with a peer, each with the diffs that followed. */
  rounds: v.count,
  /** By `sketches`, `vectors` and `diffs`: the contents of questions and answers. */
  bytes: v.record(v.string(), v.count),
  /** The entries that were lacking, and the bits that name their shards. */
  boundBytes: v.count,
  /** Placement groups that wait for a round, or are not proven yet. */
  waitingGroups: v.count,
  /** By cause (docs/operations.md). */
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

/** The link to one other region, as one node has it (docs/regions.md). */
const RegionStatus = v.object({
  region: v.string(),
  /** `linked`, `silent`, or `refused` for the reason in `detail`. */
  state: v.string(),
  detail: v.optional(v.string()),
  /** Placement groups that this node forwards, and those of them whose changes it does not know. */
  forwardedGroups: v.count,
  unfollowedGroups: v.count,
  /** Shards that have changes there, and those of them whose last diff was not taken. */
  waitingShards: v.count,
  failingShards: v.count,
  /** Since the node started: the bytes of answers, and the same before compression. */
  bytes: v.count,
  plainBytes: v.count,
  /** Since the node started: new entries, and shards that came whole. */
  entries: v.count,
  resets: v.count
})

const CacheStatus = v.object({
  shards: v.count,
  groups: v.count,
  replicas: v.count,
  /** An `s` for each split and an `m` for each merge; the parents that have yet to be replaced. */
  history: v.optional(v.string()),
  parentsLeft: v.optional(v.count),
  /** The error for which the last try has left one of them. */
  parentsKeptFor: v.optional(v.string()),
  /** Records that exist, over the shards held here. */
  records: v.count,
  /** Entries that records consist of, over the shards held here. */
  liveEntries: v.count,
  /** Superseded entries still in memory, over the shards held here. */
  deadEntries: v.count,
  /** The indexed fields. Absent for none. */
  indexes: v.optional(v.record(v.string(), v.picklist(['equality', 'range']))),
  /** Absent where the store lets no shard be cold, as that of a node without `dataDir`. */
  residency: v.optional(ResidencyStatus),
  /** Over the last 5 s: writes that this node took, and keys that were read from it. */
  writesPerSecond: v.number(),
  readsPerSecond: v.number(),
  /** Batches heard of and not merged yet. */
  lag: v.count,
  /** Bytes that were fetched from peers since the node started: to join, and to repair. */
  fetchedBytes: v.count,
  /**
   * Shards that the fetches under way have yet to get. Placement groups are fetched some at a time:
   * those that wait for their turn are `syncing` in `held`.
   */
  shardsToFetch: v.count,
  repair: RepairStatus,
  /** Absent where the cache is of this cluster alone. */
  regions: v.optional(v.array(RegionStatus)),
  /** Large shards that are on their way here in blocks. The percentage is an estimate. */
  transfers: v.array(
    v.object({ shard: v.count, node: v.string(), bytes: v.count, percent: v.count })
  ),
  /**
   * Absent where the node has no limits of repair. Since it started: the sum of the times that
   * questions have waited for them, and the bytes that passed them because they were urgent.
   */
  repairLimits: v.optional(v.object({ waitedMs: v.number(), urgentBytes: v.count })),
  unstoredBytes: v.count,
  /** True while the last commit to the store has failed. */
  isStoreFailing: v.optional(v.boolean()),
  /** The placement groups held here. */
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
   * Consumer groups with committed cursors in shards held here, by name, and the number of these
   * shards: the first limits.maxStatusItems of them ...
   */
  consumerGroups: v.array(v.object({ name: v.string(), shards: v.count })),
  /** ... and how many more there are. */
  unlistedConsumerGroups: v.count,
  /**
   * Shards that stay behind until the node is upgraded, because a newer release wrote an entry that
   * the node cannot read: the first limits.maxStatusItems of them ...
   */
  unreadable: v.array(
    v.object({
      shard: v.count,
      key: v.string(),
      field: v.optional(v.string()),
      /** Of the claim; absent where the entry as a whole has an unknown form. */
      code: v.optional(v.count)
    })
  ),
  /** ... and how many more there are. */
  unlistedUnreadable: v.count,
  /** The scrub of this node, since its start (docs/scrub.md). */
  scrub: v.object({
    /** As timing.scrubPeriodMs. */
    periodMs: v.number(),
    rounds: v.count,
    /** Comparisons of a shard that have come to an end. */
    compared: v.count,
    /** Shards whose last comparison left out records that were being written. */
    partlyComparedShards: v.count,
    /** Shards that could not be compared with all their owners the last time. */
    uncomparedShards: v.count,
    /** Shards that differ and are not mended, and the first limits.maxStatusItems of them. */
    differingShards: v.count,
    differing: v.array(v.count),
    /** Placement groups that are not handed over, because of a difference. Absent for none. */
    keptBackGroups: v.optional(v.count)
  }),
  /** The reason for which the node does not have all that it should hold, in words. */
  waitsFor: v.optional(v.string()),
  /** Says which placement groups are not served because no replica can repair their damage. */
  damage: v.optional(v.string()),
  /** Nodes that are not heard, and whose stores no other node has replaced. */
  away: v.optional(v.array(v.string())),
  /** Placement groups that began without a store that had held them, since the node started. */
  lostGroups: v.array(v.count)
})
export type CacheStatus = v.InferOutput<typeof CacheStatus>

/**
 * The placement groups of which ready replicas differ, by their digests: while writes come in,
 * replicas are a few milliseconds apart.
 * @param statuses of one cache, at its nodes
 */
export function groupsThatDiffer (statuses: readonly CacheStatus[]): number[] {
  const roots = new Map<number, Set<string>>()
  for (const { group, root, phase } of statuses.flatMap(({ held }) => held)) {
    if (phase === 'ready') roots.set(group, (roots.get(group) ?? new Set()).add(root))
  }
  return [...roots].filter(([, ofGroup]) => ofGroup.size > 1).map(([group]) => group)
}

const PaceStatus = v.object({ heartbeatMs: v.number(), failureTimeoutMs: v.number() })

/** A node that was in view, and has left it. */
const DepartedNode = v.object({
  node: v.string(),
  incarnation: v.count,
  /**
   * `stopped`: it said goodbye. `down`: it fell silent. `unknown`: the node that reports this is
   * cut off itself, or was until a moment ago.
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
  /** Absent where the node was given none. */
  zone: v.optional(v.string()),
  host: v.optional(v.string()),
  /** Present while the node is drained. */
  isDrained: v.optional(v.boolean()),
  /** Caches that it runs without, and had files of when it started. Absent where none is known. */
  shelved: v.optional(v.array(v.string())),
  /** The members this node sees, itself included. */
  members: v.array(v.string()),
  /**
   * Nodes that have left within the last hour, or that a cache still lacks, unless they were
   * forgotten. Absent for none.
   */
  departed: v.optional(v.array(DepartedNode)),
  /**
   * The pace by which the node judges others now, the slowest in view, and the one it is configured
   * with; they differ while nodes do.
   */
  timing: v.object({ ...PaceStatus.entries, configured: PaceStatus }),
  caches: v.record(v.string(), CacheStatus),
  /**
   * Consumers that run in the node's own process, of all its caches: the first
   * limits.maxStatusItems of them ...
   */
  consumers: v.array(ConsumerStatus),
  /** ... and how many more there are. */
  unlistedConsumers: v.count
})
export type NodeStatus = v.InferOutput<typeof NodeStatus>

/** The answer to a change of its place (SPEC R44). */
export const NodePlace = v.object({
  /** Of a drained node, the one that it has again afterwards. */
  weight: v.number(),
  zone: v.optional(v.string()),
  host: v.optional(v.string()),
  isDrained: v.boolean()
})
export type NodePlace = v.InferOutput<typeof NodePlace>
