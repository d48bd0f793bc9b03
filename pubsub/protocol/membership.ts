/**
 * The heartbeat of a member of a consumer group, and its coordinator's reply. Heartbeats carry
 * everything that a coordinator needs, so any node can take over without contacting the previous
 * one.
 */
import * as v from '../../engine/checks/schema.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import { LEAST_SLICES } from '../../engine/topology/topology.js'

/** A slice of shards (Topology.sliceOf), and the term under which a member was given it. */
export type SliceTerm = [slice: number, term: number]

/**
 * When a node began to serve a cache, by its wall clock, and a time on its monotonic clock. Members
 * timestamp their heartbeats with it. Otherwise a heartbeat that waited in the socket of a paused
 * node would look like a fresh sign of life.
 */
const NodeTime = v.tuple([v.number(), v.number()])
export type NodeTime = v.InferOutput<typeof NodeTime>

/** Read as a version, this is in the year 2239. It leaves enough safe integers for later terms. */
const FAR_TERM = 8.5e15

/**
 * The highest term or pause timestamp that is accepted. It grows with time, so a higher one is
 * always possible.
 */
export function greatestTerm (clock: Clock): number {
  return FAR_TERM + Math.floor(clock.wallMs())
}

export function termsSchema ({ maxGroups }: Limits) {
  return v.pipe(v.array(v.tuple([v.count, v.count])), v.maxLength(maxGroups + LEAST_SLICES))
}

export function heartbeatSchema (limits: Limits) {
  const ms = v.pipe(v.count, v.maxValue(intervals.maxMemberAwayMs))
  const name = v.pipe(v.string(), v.maxLength(limits.maxConsumerGroupBytes))
  const claims = v.object({
    /** The placement groups that have a replica in the member's process, host or zone. */
    near: v.pipe(v.array(v.count), v.maxLength(limits.maxGroups)),
    /** The slices on which the program may still be working. */
    holds: termsSchema(limits),
    /** The later terms because of which replicas have refused the member. */
    fenced: termsSchema(limits)
  })
  return v.object({
    name,
    /** The member's incarnation, which distinguishes two processes with the same name. */
    life: name,
    /** The age of the incarnation. It shows which of two is newer, whatever their clocks say. */
    ageMs: v.count,
    /** On the clock of the receiving node. Null until that node has replied with its time. */
    sentAt: v.nullable(NodeTime),
    /**
     * Increases with each heartbeat of an incarnation, because heartbeats can arrive out of order.
     */
    sequence: v.count,
    heartbeatMs: v.number(),
    failureTimeoutMs: v.number(),
    /**
     * How long the slices stay reserved for the next incarnation of this name; 0 without a static
     * name.
     */
    awayMs: ms,
    /** How long the member may keep a slice that was revoked. */
    handOverMs: ms,
    /**
     * The member was given cursors for all shards when it started, so it reads all of them or none.
     */
    isExclusive: v.boolean(),
    /** Grows whenever the claims change. */
    claimsVersion: v.count,
    /**
     * Left out once the node has answered a heartbeat with this version, because the claims are
     * long.
     */
    claims: v.optional(claims),
    /** The number of members according to the last reply; 0 before the first. */
    members: v.count,
    /** The cache for the member's dead letters. The member accepts replays from that cache. */
    deadLetters: v.optional(name),
    isLast: v.boolean()
  })
}
export type SentHeartbeat = v.InferOutput<ReturnType<typeof heartbeatSchema>>
export type Claims = NonNullable<SentHeartbeat['claims']>
export type MemberHeartbeat = Omit<SentHeartbeat, 'claims'> & Claims

/** A dead letter that is being replayed. `isDelete` if the change that failed was a delete. */
export const ReplayedLetter = v.object({ version: v.count, isDelete: v.boolean() })
export type ReplayedLetter = v.InferOutput<typeof ReplayedLetter>

export const Assignment = v.object({
  /**
   * The member has to give up all other slices. Absent if these are exactly the slices that it
   * holds.
   */
  slices: v.optional(v.array(v.tuple([v.count, v.count]))),
  /**
   * Slices that the member claims, with the later term under which they have since been granted.
   */
  taken: v.optional(v.array(v.tuple([v.count, v.count]))),
  /** The dead letters that the member should replay, each with its key. */
  replays: v.optional(v.array(v.tuple([v.string(), ReplayedLetter]))),
  members: v.count,
  /**
   * - `moving`: the member may get more slices soon.
   * - `replaced`: a later process has taken its name.
   * - `undated`: the heartbeat was too old, had no timestamp, or referred to claims that the node
   *   does not have. Only `now` is valid in such a reply.
   */
  state: v.picklist(['stable', 'moving', 'replaced', 'undated']),
  now: NodeTime
})
export type Assignment = v.InferOutput<typeof Assignment>

export const SeatedMember = v.object({
  /** The member's static name, or a generated one. */
  name: v.string(),
  /** The number of shards assigned to the member. */
  shards: v.count,
  /** True for a static member that is not running, and whose shards are reserved for it. */
  isAway: v.boolean()
})
export type SeatedMember = v.InferOutput<typeof SeatedMember>
