/**
 * The schemas of the requests that readers and administrators send to a node, and of its replies.
 *
 * Every request is safe to repeat, including those that change state (`CHANGES_STATE`). For
 * example, `commit`, `pause` and `import` only join with what is stored, `alive` renews a
 * timestamp, `beat` keeps a member in its group, and `forget` gives up stores.
 */
import type { Change } from '../../engine/changes.js'
import { isToken } from '../../engine/checks/arguments.js'
import * as v from '../../engine/checks/schema.js'
import { EnvelopeError } from '../../engine/errors.js'
import type { Element } from '../../engine/fields/set.js'
import type { Limits } from '../../engine/limits.js'
import type { Where } from '../../engine/query/query.js'
import { decodeEntry } from '../../engine/record/entry-codec.js'
import type { Entry } from '../../engine/record/entry.js'
import { intervals } from '../../engine/timing.js'
import { TombstoneChunk, TombstonesAfter } from '../../replication/peers/peer-protocol.js'
import { ChangeTraces } from './codecs.js'
import { Assignment, heartbeatSchema, ReplayedLetter, SeatedMember,
  termsSchema } from './membership.js'
import { CatalogEntries } from '../../replication/membership/catalog.js'
import { NodePlace, NodeStatus } from './status.js'

/* The reply to the request `heat`: the load of each shard of one node, and its hottest keys. */

/** A shard that was never written to is empty. A cold one is on disk only. */
export const SHARD_STATE = { empty: 1, resident: 2, cold: 3 } as const
export const SHARD_STATE_RANGE = 4
/** The rates of shards are sent as whole tenths. */
export const RATE_UNITS = 10

export const HeatReply = v.object({
  /** False in the first reply, with which the node begins to count writes. */
  hasRates: v.boolean(),
  /**
   * Each placement group that the node holds, with two counts (ByteWriter) for each of its shards:
   * records * SHARD_STATE_RANGE + state, and writes per second * RATE_UNITS.
   */
  groups: v.array(v.tuple([v.count, v.bytes])),
  /** The keys with their writes per second, the hottest first. */
  keys: v.array(v.tuple([v.string(), v.number()]))
})
export type HeatReply = v.InferOutput<typeof HeatReply>

const cache = v.string()
const [group, shard] = [v.count, v.count]
/**
 * The topology by which the reader numbers shards. If the cache was recreated with another one, the
 * node refuses the request, because its shards of these numbers hold other keys.
 */
const shape = v.object({ shards: v.count, groups: v.count, history: v.optional(v.string()) })
/** The handler of the request checks it in full. */
const where = v.custom<Where>(value => typeof value === 'object' && value !== null)
const maxBytes = v.optional(v.count)
/** How long a node may take to sort the keys of a large shard. Default: 0. */
const waitMs = v.optional(v.count)

/** For each series of a document's updates, the number up to which the sender has them. */
const series = v.array(v.tuple([v.count, v.count, v.count]))

const part = v.optional(v.object({
  field: v.optional(v.string()),
  element: v.optional(v.custom<Element>(it => ['string', 'number', 'boolean'].includes(typeof it)))
}))

/** The approximate limit on the bytes of records in a reply. A reply has at least one record. */
export function capacityOfReply (
  asked: { readonly maxBytes?: number | undefined },
  limits: Limits
): number {
  return Math.min(limits.maxPollReplyBytes, Math.max(1, asked.maxBytes ?? Infinity))
}

/** node/lifecycle/catalog-requests.ts checks the names and `config`. A null `kind` drops. */
const CatalogChange = v.variant('type', [
  v.object({ type: v.literal('create'), cache: v.string(), config: v.unknown() }),
  v.object({ type: v.literal('drop'), cache: v.string() }),
  v.object({
    type: v.literal('index'),
    cache: v.string(),
    field: v.string(),
    kind: v.nullable(v.picklist(['equality', 'range']))
  })
])
export type CatalogChange = v.InferOutput<typeof CatalogChange>

/** The schema of all requests. It is costly to build, so each server does that once. */
export function requestSchema (limits: Limits) {
  const few = <T extends v.GenericSchema>(item: T) =>
    v.pipe(v.array(item), v.maxLength(limits.maxItemsPerRequest))
  // Like few(v.string()), but without allocating an object for each key.
  const keys = v.custom<string[]>(all =>
    Array.isArray(all) && all.length <= limits.maxItemsPerRequest &&
    all.every(key => typeof key === 'string')
  )
  const key = v.pipe(v.string(), v.maxLength(limits.maxKeyBytes))
  const upTo = (most: number) => v.pipe(v.count, v.minValue(1), v.maxValue(most))
  /** A member's terms for the slices that the request is about. */
  const terms = v.optional(termsSchema(limits))
  const cursors = few(v.tuple([shard, v.bytes]))
  const ofConsumers = { cache, shape, consumerGroup: v.string() }
  const ofGroup = { cache, shape, consumerGroup: v.string(), group }
  return v.variant('op', [
    /** For a large record, only `part` has to be returned (engine/record/reading.ts). */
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
     * The changes since the cursors, over several shards. A null cursor starts at the beginning.
     * The reply has at most `limit` records and about `maxBytes`, but at least one record if there
     * is any.
     */
    v.object({
      op: v.literal('poll'),
      cache,
      shape,
      limit: upTo(limits.maxPollLimit),
      maxBytes,
      /** The handler of the request checks it. */
      filter: v.optional(v.unknown()),
      traces: v.optional(v.boolean()),
      consumerGroup: v.optional(v.string()),
      terms,
      shards: few(v.tuple([shard, v.nullable(v.bytes)]))
    }),
    /**
     * The cursors for the version `since`. Each shard carries its progress from the previous reply.
     */
    v.object({
      op: v.literal('seek'),
      cache,
      shape,
      since: v.count,
      shards: few(v.tuple([shard, v.nullable(v.bytes), v.array(v.count)]))
    }),
    /**
     * Counts the unread keys above cursors. Each shard carries the position where the previous
     * reply ended.
     */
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
    /** Like `get`, from a replica that has caught up with these cursors. */
    v.object({ op: v.literal('getAfter'), cache, shape, keys, cursors }),
    /**
     * Proposes a member's start time as a version, and returns the earliest proposal. Null clears
     * them.
     */
    v.object({
      op: v.literal('beginning'),
      cache,
      consumerGroup: v.string(),
      since: v.nullable(v.count)
    }),
    /**
     * A string that changes whenever a committed cursor on this node moves to a later generation.
     */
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
    /** Sent to the coordinator: the member that has the key should handle it again. */
    v.object({
      op: v.literal('replay'),
      cache,
      consumerGroup: v.string(),
      deadLetters: v.string(),
      key,
      letter: ReplayedLetter
    }),
    /** Why this node had no record to deliver for a replay, within the last `withinMs`. */
    v.object({
      op: v.literal('skippedReplay'),
      cache,
      consumerGroup: v.string(),
      key,
      withinMs: v.count
    }),
    /** The record for a replay, for a member that is at this cursor in the key's shard. */
    v.object({
      op: v.literal('redeliver'),
      ...ofConsumers,
      key,
      /** Whether the dead letter is for a delete. */
      isDelete: v.boolean(),
      cursor: v.bytes,
      filter: v.unknown()
    }),
    /** The digests of the shards of placement groups, for a consumer that missed hints. */
    v.object({ op: v.literal('digests'), cache, groups: few(group) }),
    /** The committed cursors of a consumer group, as many as fit into one reply. */
    v.object({
      op: v.literal('cursors'),
      ...ofConsumers,
      groups: few(group),
      /** How many of them the client already has. */
      from: v.optional(v.count),
      /** Lets a replica answer even while it waits for a lost store. Default: false. */
      mayBeOld: v.optional(v.boolean()),
      /**
       * Set by a starting consumer, which is refused if it would not be able to commit. Default:
       * false.
       */
      isStart: v.optional(v.boolean())
    }),
    /** Reports that a consumer of the group is running, even if it commits nothing. */
    v.object({ op: v.literal('alive'), cache, consumerGroup: v.string(), terms }),
    v.object({
      op: v.literal('beat'),
      ...ofConsumers,
      beat: heartbeatSchema(limits)
    }),
    /** The consumer groups that have cursors in a placement group. */
    v.object({ op: v.literal('groups'), cache, shape, group }),
    v.object({
      op: v.literal('commit'),
      ...ofConsumers,
      /** Only an administrator may set this (SPEC C30). */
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
      /** The shards to continue with, while the reply has capacity. */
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
    /** Like `scan`, but includes deleted records, and returns all entries of each record. */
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
      /**
       * Adds tombstones that are not purged here yet, because the records came from another
       * replica.
       */
      withUnpurged: v.boolean()
    }),
    /** The entries of these records, for an import. */
    v.object({ op: v.literal('standing'), cache, shape, keys: few(v.string()) }),
    /**
     * Updates and cursors of one placement group. The node replies once `stores` stores have them.
     */
    v.object({
      op: v.literal('import'),
      cache,
      shape,
      updates: few(v.tuple([shard, v.bytes])),
      cursors: few(v.tuple([shard, v.string(), v.bytes])),
      /** Null for the default write concern. */
      stores: v.nullable(upTo(limits.maxReplicas)),
      timeoutMs: upTo(intervals.maxCallTimeoutMs)
    }),
    /** The placement groups that the node is a replica of (pubsub/server/shard-checks.ts). */
    v.object({ op: v.literal('held'), cache, shape }),
    /** The load of each shard. The node counts it for a while after each such request. */
    v.object({ op: v.literal('heat'), cache, shape }),
    /** The names of the nodes that wrote under these incarnation ids. */
    v.object({ op: v.literal('writers'), cache, ids: few(v.count) }),
    /**
     * Gives up a store that will not return, named by its id or its node. Nothing waits for it any
     * more.
     */
    v.object({ op: v.literal('forget'), cache, store: v.string() }),
    // node/lifecycle/node-state.ts checks it
    v.object({ op: v.literal('place'), change: v.unknown() }),
    /** Makes a change to the catalog, or passes on the entries of a node that has made it. */
    v.object({
      op: v.literal('catalog'),
      cache,
      change: v.optional(CatalogChange),
      entries: v.optional(CatalogEntries)
    }),
    /** Checks the node before a split or merge to this number of shards. */
    v.object({ op: v.literal('outlook'), cache, shards: v.count }),
    v.object({ op: v.literal('split'), cache, shards: v.count }),
    v.object({ op: v.literal('merge'), cache, shards: v.count }),
    v.object({ op: v.literal('replicas'), cache, replicas: v.count }),
    /** See ErasureRequest. */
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
export type ReadRequest = v.InferOutput<ReturnType<typeof requestSchema>>

/** The body of a request, without its `op`. */
export type RequestBody<Op extends ReadRequest['op']> = Omit<Extract<ReadRequest, { op: Op }>, 'op'>

const PollPage = v.object({
  shard,
  /**
   * This node cannot answer, because it is behind the reader or not in sync
   * (pubsub/server/poll.ts).
   */
  behind: v.boolean(),
  /** This node is not in sync. Until it is, it returns only changes, and never a reset. */
  unproven: v.optional(v.boolean()),
  /** The member is refused, because another member has the shard under this term. */
  fencedBy: v.optional(v.count),
  reset: v.boolean(),
  /** How many changes the filter has skipped. Absent if there is no filter. */
  passed: v.optional(v.count),
  /** Encoded by codecs.ts. */
  changes: v.bytes,
  cursor: v.nullable(v.bytes),
  traces: ChangeTraces,
  more: v.boolean()
})
export type PollPage = v.InferOutput<typeof PollPage> & {
  /** Replaces `changes` for a consumer in the node's own process. It is never sent. */
  decoded?: readonly Change[]
}

/** Each entry with its dot, encoded by engine/record/entry-codec.ts. */
const SentEntries = v.array(v.tuple([v.count, v.count, v.bytes]))

export const ReadReplies = {
  /**
   * The encoded values of each key (codecs.ts). If keys at the end did not fit, the client
   * asks for them again.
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
  /**
   * A page for each shard that was read. Shards that did not fit are left out, and keep their
   * cursors.
   */
  poll: v.array(PollPage),
  /**
   * Covers a prefix of the requested shards. A list (see Seek.found) means that the search must
   * continue.
   */
  seek: v.array(v.tuple([shard, v.bytes, v.nullable(v.array(v.count))])),
  /** For each placement group, the concatenated digests of its shards. */
  digests: v.array(v.tuple([group, v.string()])),
  cursors: v.array(v.tuple([shard, v.bytes])),
  /**
   * The shards in which the commit had no effect, each with a number and the reason:
   * - `superseded`: the group has moved back or started over, in the generation of that number. A
   *   start takes effect only if it replaces the group's cursor.
   * - `lacks-deletes`: the consumer has to start over (SPEC C15). The number is the generation.
   * - `fenced`: another member has the shard, under the term of that number (SPEC C25).
   */
  commit: v.array(v.tuple([shard, v.count, v.picklist(['superseded', 'lacks-deletes', 'fenced'])])),
  alive: v.null(),
  beat: Assignment,
  members: v.array(SeatedMember),
  deadLetters: v.array(v.string()),
  addDeadLetters: v.null(),
  /** False if no running member uses this cache for its dead letters. */
  replay: v.boolean(),
  skippedReplay: v.nullable(v.picklist(['gone', 'filtered'])),
  /** Encoded like the `changes` of a poll. Null if the record cannot be delivered yet. */
  redeliver: v.nullable(v.bytes),
  beginning: v.count,
  starts: v.string(),
  pause: v.null(),
  paused: v.boolean(),
  ends: v.array(v.tuple([shard, v.bytes])),
  getAfter: v.bytes,
  /**
   * For a prefix of the requested shards: where to continue, the unread keys, the oldest write
   * time, and the deletes.
   */
  lag: v.array(v.tuple([shard, v.nullable(v.bytes), v.count, v.nullable(v.count), v.count])),
  /** Each group with its number of shards, and the time of its last use as a version, or 0. */
  groups: v.array(v.tuple([v.string(), v.count, v.count])),
  /**
   * Each record with the consumer groups that have received it, and with its entries. Groups are
   * indexes into `consumerGroups` of the request. Those in `resets` have to read the shard again.
   */
  export: v.object({
    records: v.array(v.tuple([v.array(v.count), SentEntries])),
    resets: v.array(v.count),
    /** The incarnation of the shard at this replica. */
    incarnation: v.count,
    /** Whether the shard has compacted tombstones. */
    hasTombstones: v.boolean(),
    /** The greatest version of a delete that an earlier release had forgotten; 0 for none. */
    forgotten: v.count,
    more: v.boolean()
  }),
  tombstones: TombstoneChunk,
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
   * The records, encoded by codecs.ts. `followed` counts the shards of `following` that were
   * started, and `more` refers to the last shard that was started.
   */
  scan: v.object({
    records: v.bytes,
    more: v.boolean(),
    followed: v.count,
    /**
     * The key after which to continue, which may be a deleted one. Null at the end of the shard.
     */
    next: v.nullable(v.string()),
    /** The page is still being read from disk, and has to be requested again (SPEC S24). */
    isReading: v.optional(v.boolean())
  }),
  /**
   * `next` is the shard and key at which to continue, or null if all shards are done. `looked` is
   * the number of candidates that were examined.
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
  catalog: v.object({
    entries: CatalogEntries,
    /** What the node has yet to do for the entries of the cache. */
    work: v.nullable(v.string()),
    /** Why the cache is not ready on the node. */
    lack: v.nullable(v.string())
  }),
  outlook: v.object({
    /** The splits and merges that the node has made. */
    changes: v.count,
    /** Describes the capacity that the node lacks for this change. */
    lack: v.nullable(v.string()),
    /** Whether the node has a shard whose children might not fit into a smaller memory budget. */
    isLarge: v.boolean(),
    /** The nodes that have run the cache, and that this node cannot reach. */
    away: v.array(v.string())
  }),
  /**
   * For `split` and `merge`: the nodes that the change waits for. Ask again until the list is
   * empty.
   */
  split: v.array(v.string()),
  merge: v.array(v.string()),
  replicas: v.null(),
  /** See ErasureStatus. */
  purge: v.object({
    stage: v.picklist(['compacting', 'compacted', 'erased']),
    groups: v.array(v.string()),
    stores: v.array(v.string()),
    otherShards: v.count
  }),
  status: NodeStatus
}
export type ReadReply<Op extends ReadRequest['op']> = v.InferOutput<typeof ReadReplies[Op]>

/**
 * Whether a request changes state on the node. A request without a reply may have been carried out,
 * and its error has to say whether that matters.
 */
export const CHANGES_STATE: { readonly [op in ReadRequest['op']]: boolean } = {
  get: false,
  document: false,
  poll: false,
  seek: false,
  lag: false,
  members: false,
  starts: false,
  beginning: true,
  pause: true,
  paused: false,
  ends: false,
  getAfter: false,
  digests: false,
  cursors: false,
  commit: true,
  alive: true,
  beat: true,
  groups: false,
  export: false,
  tombstones: false,
  standing: false,
  import: true,
  scan: false,
  find: false,
  held: false,
  heat: false,
  deadLetters: false,
  addDeadLetters: true,
  replay: true,
  skippedReplay: false,
  redeliver: false,
  writers: false,
  forget: true,
  place: true,
  catalog: true,
  outlook: false,
  split: true,
  merge: true,
  replicas: true,
  purge: true,
  status: false
}

/**
 * Decodes the entries of one record from a reply to `export` or `standing`.
 * @throws EnvelopeError
 */
export function decodeSentEntries (
  sent: ReadReply<'export'>['records'][number][1],
  limits: Limits
): Entry[] {
  return sent.map(([of, clock, bytes]) => {
    const entry = decodeEntry(bytes, { of, clock }, limits)
    if (entry === null) throw new EnvelopeError('content', 'an exported entry cannot be read')
    return entry
  })
}

/* Changing the placement settings of a running node (SPEC R44). */

/** A node's share of the data, relative to the others'. */
export const weightSchema = ({ maxWeight }: Limits) =>
  v.pipe(v.number(), v.minValue(1 / maxWeight), v.maxValue(maxWeight))

export function placeChangeSchema (limits: Limits) {
  const name = v.optional(v.nullable(v.pipe(v.string(), v.minLength(1))))
  return v.strictObject({
    weight: v.optional(weightSchema(limits)),
    zone: name,
    host: name,
    isDrained: v.optional(v.boolean())
  })
}

/** A change to the placement settings of a node. Properties that you leave out stay unchanged. */
export interface PlaceChange {
  /** The node's `weight` setting, from 0.001 to 1,000. */
  readonly weight?: number | undefined
  /** The node's `zone` setting, and below its `host`. Null removes the setting. */
  readonly zone?: string | null | undefined
  readonly host?: string | null | undefined
  /**
   * A drained node is assigned a placement group only if there are too few other nodes for its
   * replicas.
   */
  readonly isDrained?: boolean | undefined
}
