/**
 * The requests of readers to a node, and its replies. Every request is harmless to repeat. Some
 * leave something behind on the node: `commit`, `pause` and `import` only join, `alive` renews a
 * date, `beat` keeps a member in its group, and `forget` gives stores up.
 */
import { TombstonePiece, TombstonesAfter } from '../../replication/peers/tombstone-transfer.js'
import type { Change } from '../../engine/changes.js'
import { isToken } from '../../engine/checks/names.js'
import * as v from '../../engine/checks/schema.js'
import type { Element } from '../../engine/fields/set.js'
import type { Limits } from '../../engine/limits.js'
import type { Where } from '../../engine/query/query.js'
import { intervals } from '../../engine/timing.js'
import { Assignment, SeatedMember, beatWithin, termsWithin,
  ReplayedLetter } from '../groups/member-protocol.js'
import { HeatReply } from './heat-protocol.js'
import { NodePlace, NodeStatus } from './status-protocol.js'
import { ChangeTraces } from './change-traces.js'

const cache = v.string()
const [group, shard] = [v.count, v.count]
/**
 * The settings by which the reader numbers shards. A node that has begun anew with others refuses
 * the request: its shards of these numbers have other keys.
 */
const shape = v.object({ shards: v.count, groups: v.count, history: v.optional(v.string()) })
/** Checked in full where it is answered. */
const where = v.custom<Where>(value => typeof value === 'object' && value !== null)
const maxBytes = v.optional(v.count)
/** How long a node may take to put the keys of a large shard in order. Default: 0. */
const waitMs = v.optional(v.count)

/** For each series of a document's updates, the number up to which one has them. */
const series = v.array(v.tuple([v.count, v.count, v.count]))

const part = v.optional(v.object({
  field: v.optional(v.string()),
  element: v.optional(v.custom<Element>(it => ['string', 'number', 'boolean'].includes(typeof it)))
}))

/** About how many bytes of records the reply to a request may have; one record at least. */
export function roomOfReply (
  asked: { readonly maxBytes?: number | undefined },
  limits: Limits
): number {
  return Math.min(limits.maxPollReplyBytes, Math.max(1, asked.maxBytes ?? Infinity))
}

/** The schema of requests. Building it costs something: once per server. */
export function requestWithin (limits: Limits) {
  const few = <T extends v.GenericSchema>(item: T) =>
    v.pipe(v.array(item), v.maxLength(limits.maxItemsPerRequest))
  // As few(v.string()), without an object for each key.
  const keys = v.custom<string[]>(all =>
    Array.isArray(all) && all.length <= limits.maxItemsPerRequest &&
    all.every(key => typeof key === 'string')
  )
  const key = v.pipe(v.string(), v.maxLength(limits.maxKeyBytes))
  const upTo = (most: number) => v.pipe(v.count, v.minValue(1), v.maxValue(most))
  /** Of a member of a consumer group, for the slices that the request is about. */
  const terms = v.optional(termsWithin(limits))
  const cursors = few(v.tuple([shard, v.bytes]))
  const ofConsumers = { cache, shape, consumerGroup: v.string() }
  const ofGroup = { cache, shape, consumerGroup: v.string(), group }
  return v.variant('op', [
    /** Of a large record only `part` has to come (engine/record/reading.ts). */
    v.object({ op: v.literal('get'), cache, maxBytes, keys, part }),
    /** The updates of a document beyond `known`. It fails if that generation was deleted. */
    v.object({
      op: v.literal('document'),
      cache,
      key,
      field: v.string(),
      generation: v.nullable(v.count),
      known: series
    }),
    /**
     * Changes since cursors, over several shards; null starts from the beginning. At most `limit`
     * records in all, and about `maxBytes`; one at least.
     */
    v.object({
      op: v.literal('poll'),
      cache,
      shape,
      limit: upTo(limits.maxPollLimit),
      maxBytes,
      /** Checked where it is answered. */
      filter: v.optional(v.unknown()),
      traces: v.optional(v.boolean()),
      consumerGroup: v.optional(v.string()),
      terms,
      shards: few(v.tuple([shard, v.nullable(v.bytes)]))
    }),
    /** The cursors of a version-time. Each shard comes with what an earlier reply said of it. */
    v.object({
      op: v.literal('seek'),
      cache,
      shape,
      since: v.count,
      shards: few(v.tuple([shard, v.nullable(v.bytes), v.array(v.count)]))
    }),
    /** How much waits above cursors. Each shard comes with where an earlier reply has ended. */
    v.object({
      op: v.literal('lag'),
      cache,
      shape,
      shards: few(v.tuple([shard, v.nullable(v.bytes), v.nullable(v.bytes)]))
    }),
    /** Pauses or resumes a consumer group in one placement group. */
    v.object({ op: v.literal('pause'), ...ofGroup, isPaused: v.boolean(), version: v.count }),
    v.object({ op: v.literal('paused'), ...ofGroup }),
    /** Cursors at the ends of shards. */
    v.object({ op: v.literal('ends'), cache, shape, shards: few(shard) }),
    /** As `get`, from a holder that has seen as much as these cursors. */
    v.object({ op: v.literal('getAfter'), cache, shape, keys, cursors }),
    /** A member is to begin at this version-time, unless another has an earlier. Null forgets. */
    v.object({
      op: v.literal('beginning'),
      cache,
      consumerGroup: v.string(),
      since: v.nullable(v.count)
    }),
    /** A text that changes whenever a committed cursor here comes to a later generation. */
    v.object({ op: v.literal('starts'), cache, consumerGroup: v.string() }),
    v.object({ op: v.literal('members'), cache, consumerGroup: v.string() }),
    /** The caches that members of the group have named for their dead letters. */
    v.object({ op: v.literal('deadLetters'), cache, consumerGroup: v.string() }),
    /** Another node passes one of these names on. */
    v.object({
      op: v.literal('addDeadLetters'),
      cache,
      consumerGroup: v.pipe(v.string(), v.maxLength(limits.maxConsumerGroupBytes)),
      deadLetters: v.custom<string>(name => typeof name === 'string' && isToken(name)),
      namedMs: v.number()
    }),
    /** To the coordinator: the member that has the key is to handle it again. */
    v.object({
      op: v.literal('replay'),
      cache,
      consumerGroup: v.string(),
      deadLetters: v.string(),
      key,
      letter: ReplayedLetter
    }),
    /** Why this node had no record to give for a replay, within the last `withinMs`. */
    v.object({
      op: v.literal('skippedReplay'),
      cache,
      consumerGroup: v.string(),
      key,
      withinMs: v.count
    }),
    /** The record of a replay, for a member that stands at this cursor in its shard. */
    v.object({
      op: v.literal('redeliver'),
      ...ofConsumers,
      key,
      /** Of the letter. */
      isDelete: v.boolean(),
      cursor: v.bytes,
      filter: v.unknown()
    }),
    /** The digests of the shards of placement groups, for a consumer that missed hints. */
    v.object({ op: v.literal('digests'), cache, groups: few(group) }),
    /** The committed cursors of a consumer group, as many as one answer has. */
    v.object({
      op: v.literal('cursors'),
      ...ofConsumers,
      groups: few(group),
      /** How many of them the asker has. */
      from: v.optional(v.count),
      /** Asks also a holder that waits for a lost store. Default: false. */
      mayBeOld: v.optional(v.boolean()),
      /** A consumer starts: it is refused where it could not commit. Default: false. */
      isStart: v.optional(v.boolean())
    }),
    /** A consumer of the group runs, however little it commits. */
    v.object({ op: v.literal('alive'), cache, consumerGroup: v.string(), terms }),
    v.object({
      op: v.literal('beat'),
      ...ofConsumers,
      beat: beatWithin(limits)
    }),
    /** The consumer groups that have cursors in a placement group. */
    v.object({ op: v.literal('groups'), cache, shape, group }),
    v.object({
      op: v.literal('commit'),
      ...ofConsumers,
      /** Only an administrator may say so (SPEC C30). */
      mayEndPause: v.optional(v.literal(true)),
      terms,
      cursors
    }),
    /** Live records of one shard in key order, after a key. */
    v.object({
      op: v.literal('scan'),
      cache,
      shape,
      shard,
      after: v.nullable(v.string()),
      maxBytes,
      waitMs,
      limit: upTo(limits.maxScanPage),
      /** Shards to go on with, while the reply has room. */
      following: v.optional(few(shard))
    }),
    /**
     * Records of several shards that meet conditions on indexed fields, shard by shard and by key,
     * after a key of the first.
     */
    v.object({
      op: v.literal('find'),
      cache,
      shape,
      where,
      shards: few(shard),
      after: v.nullable(v.string()),
      maxBytes,
      waitMs,
      limit: upTo(limits.maxQueryPage)
    }),
    /** As `scan`, with deleted records, and with all that is kept of each. */
    v.object({
      op: v.literal('export'),
      cache,
      shape,
      shard,
      after: v.nullable(v.string()),
      maxBytes,
      waitMs,
      consumerGroups: few(v.string())
    }),
    /** The next compacted tombstones of a shard, for an export. */
    v.object({
      op: v.literal('tombstones'),
      cache,
      shape,
      shard,
      after: TombstonesAfter,
      /** Adds those that are not purged here yet: the records came from another replica. */
      withUnpurged: v.boolean()
    }),
    /** The entries of these records, for an import. */
    v.object({ op: v.literal('standing'), cache, shape, keys: few(v.string()) }),
    /** Updates and cursors of one placement group. Answered once so many stores have them. */
    v.object({
      op: v.literal('import'),
      cache,
      shape,
      updates: few(v.tuple([shard, v.bytes])),
      cursors: few(v.tuple([shard, v.string(), v.bytes])),
      /** Null for most of the owners in view. */
      stores: v.nullable(upTo(limits.maxReplicas)),
      timeoutMs: upTo(intervals.maxCallTimeoutMs)
    }),
    /** The placement groups that the node is a replica of (answer/held-shards.ts). */
    v.object({ op: v.literal('held'), cache, shape }),
    /** The load of each shard. The node counts it for a while after each such request. */
    v.object({ op: v.literal('heat'), cache, shape }),
    /** The names of the nodes that wrote under these incarnation ids. */
    v.object({ op: v.literal('writers'), cache, ids: few(v.count) }),
    /** A store will not come back, by its id or the name of its node: nothing waits for it. */
    v.object({ op: v.literal('forget'), cache, store: v.string() }),
    v.object({ op: v.literal('place'), change: v.unknown() }), // node/life/placing.ts checks it
    /** Before a split or a merge to so many shards. */
    v.object({ op: v.literal('outlook'), cache, shards: v.count }),
    v.object({ op: v.literal('split'), cache, shards: v.count }),
    v.object({ op: v.literal('merge'), cache, shards: v.count }),
    v.object({ op: v.literal('replicas'), cache, replicas: v.count }),
    /** As ErasureRequest. */
    v.object({
      op: v.literal('purge'),
      cache,
      id: v.count,
      force: v.boolean(),
      mayRewrite: v.boolean()
    }),
    v.object({ op: v.literal('status'), maxCountAgeMs: v.optional(v.count) })
  ])
}
export type ReadRequest = v.InferOutput<ReturnType<typeof requestWithin>>

/** A request with its operation left out. */
export type Asked<Op extends ReadRequest['op']> = Omit<Extract<ReadRequest, { op: Op }>, 'op'>

const PollPage = v.object({
  shard,
  /** This node cannot answer: it has seen less than the reader, or is unproven (answer/poll.ts). */
  behind: v.boolean(),
  /** This node may lack something: it says nothing but changes until it has heard the others. */
  unproven: v.optional(v.boolean()),
  /** The member that asks is refused: another one has the shard under this term. */
  fencedBy: v.optional(v.count),
  reset: v.boolean(),
  /** How many changes the filter has left out. Absent where none was applied. */
  passed: v.optional(v.count),
  /** As change-bytes.ts has them. */
  changes: v.bytes,
  cursor: v.nullable(v.bytes),
  traces: ChangeTraces,
  more: v.boolean()
})
export type PollPage = v.InferOutput<typeof PollPage> & {
  /** In the place of `changes`, for a consumer in the process of the node. It never travels. */
  decoded?: readonly Change[]
}

/** Each with its dot, as engine/record/entry-bytes.ts has it. */
const SentEntries = v.array(v.tuple([v.count, v.count, v.bytes]))

export const ReadReplies = {
  /**
   * Rows, as record-bytes.ts has them, one per key. Keys at the end did not fit and are to be asked
   * for again.
   */
  get: v.bytes,
  /** `generation` is null if there is no document. No delete of it is later than `deletedAt`. */
  document: v.object({
    generation: v.nullable(v.count),
    deletedAt: v.count,
    updates: v.array(v.bytes),
    /** Of all its updates. */
    bytes: v.count,
    known: series
  }),
  /** A page per shard that was looked at. Shards left out did not fit and are as they were. */
  poll: v.array(PollPage),
  /** For the first of the shards. With a list, as Seek.found, the search has to go on. */
  seek: v.array(v.tuple([shard, v.bytes, v.nullable(v.array(v.count))])),
  /** Those of a placement group's shards, joined. */
  digests: v.array(v.tuple([group, v.string()])),
  cursors: v.array(v.tuple([shard, v.bytes])),
  /**
   * Shards where the commit did not count, each with a number and the reason:
   * - `superseded`: the group has gone back or started over, in the generation of that number. A
   *   start counts only if it takes the place of the group's cursor.
   * - `lacks-deletes`: the consumer has to start over (SPEC C15). The number is the generation.
   * - `fenced`: another member has the shard, under the term of that number (SPEC C25).
   */
  commit: v.array(v.tuple([shard, v.count, v.picklist(['superseded', 'lacks-deletes', 'fenced'])])),
  alive: v.null(),
  beat: Assignment,
  members: v.array(SeatedMember),
  deadLetters: v.array(v.string()),
  addDeadLetters: v.null(),
  /** False if no member runs that uses this cache for its dead letters. */
  replay: v.boolean(),
  skippedReplay: v.nullable(v.picklist(['gone', 'filtered'])),
  /** As `changes` of a poll. Null if the record cannot be given yet. */
  redeliver: v.nullable(v.bytes),
  beginning: v.count,
  starts: v.string(),
  pause: v.null(),
  paused: v.boolean(),
  ends: v.array(v.tuple([shard, v.bytes])),
  getAfter: v.bytes,
  /** For the first of the shards: where to go on, how many keys, the oldest stamp, and deletes. */
  lag: v.array(v.tuple([shard, v.nullable(v.bytes), v.count, v.nullable(v.count), v.count])),
  /** Each with its number of shards, and the version-time of its last use or 0. */
  groups: v.array(v.tuple([v.string(), v.count, v.count])),
  /**
   * Each record with the places of the consumer groups that were given it, and with its entries.
   * Those in `resets` have to read the shard anew.
   */
  export: v.object({
    records: v.array(v.tuple([v.array(v.count), SentEntries])),
    resets: v.array(v.count),
    /** Of the shard at this replica. */
    incarnation: v.count,
    /** Whether it has compacted tombstones. */
    hasTombstones: v.boolean(),
    /** The greatest version of a delete that an earlier release had forgotten; 0 for none. */
    forgotten: v.count,
    more: v.boolean()
  }),
  tombstones: TombstonePiece,
  /**
   * For the first of the keys. No dropped tombstone of the record exceeds `buried`, and no
   * forgotten one `forgotten`. 0 for none.
   */
  standing: v.pipe(
    v.array(
      v.object({
        entries: SentEntries,
        buried: v.count,
        forgotten: v.count
      })
    ),
    v.minLength(1)
  ),
  import: v.null(),
  /**
   * Records, as record-bytes.ts has them. `followed` of the following shards were begun, and `more`
   * is about the last shard that was.
   */
  scan: v.object({
    records: v.bytes,
    more: v.boolean(),
    followed: v.count,
    /** The key to go on above, perhaps of a deleted record. Null at the end of the shard. */
    next: v.nullable(v.string()),
    /** The page is not there yet, and has to be asked for again (SPEC S24). */
    isReading: v.optional(v.boolean())
  }),
  /**
   * `next` is where to go on: a shard and a key of it; null when all of the shards were gone
   * through. `looked` is the number of candidates it cost.
   */
  find: v.object({
    records: v.bytes,
    next: v.nullable(v.object({ shard, after: v.nullable(v.string()) })),
    looked: v.count
  }),
  held: v.array(group),
  heat: HeatReply,
  /** One for each id; null if the node does not know it. */
  writers: v.array(v.nullable(v.string())),
  /**
   * The stores that the node had waited for: their ids, and the names of their nodes. `cache` is
   * given for one of another cache, which no node runs any more.
   */
  forget: v.array(v.object({ id: v.string(), node: v.string(), cache: v.optional(v.string()) })),
  place: NodePlace,
  outlook: v.object({
    /** The splits and merges that the node has made. */
    changes: v.count,
    /** The room that it lacks for this one, in words. */
    lack: v.nullable(v.string()),
    /** Whether it has a shard for whose heirs a smaller budget could lack the room. */
    isLarge: v.boolean(),
    /** The nodes that have had the cache, and that it does not hear. */
    away: v.array(v.string())
  }),
  /** Both: the nodes that the change waits for. Ask again until there is none. */
  split: v.array(v.string()),
  merge: v.array(v.string()),
  replicas: v.null(),
  /** As ErasureStatus. */
  purge: v.object({
    stage: v.picklist(['compacting', 'compacted', 'erased']),
    groups: v.array(v.string()),
    stores: v.array(v.string()),
    otherShards: v.count
  }),
  status: NodeStatus
}
export type ReadReply<Op extends ReadRequest['op']> = v.InferOutput<typeof ReadReplies[Op]>
