/**
 * The beat of a member of a consumer group, and the answer of its coordinator. A beat says all that
 * a coordinator needs, so any node can take that task over without a word from the last.
 */
import * as v from '../../engine/checks/schema.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import { LEAST_SLICES } from '../../engine/topology/topology.js'

/** A slice of shards (Topology.sliceOf), and the term under which a member was given it. */
export type SliceTerm = [slice: number, term: number]

/**
 * When a node began to serve a cache, by its wall clock, and a time on its monotonic clock. A beat
 * may wait in the socket of a node that stands still, and would else pass for a sign of life.
 */
const NodeTime = v.tuple([v.number(), v.number()])
export type NodeTime = v.InferOutput<typeof NodeTime>

/** As a version it is in the year 2239, and it leaves safe integers for the terms after it. */
const FAR_TERM = 8.5e15

/** The greatest term or switch that is believed. It moves, so there always is a greater one. */
export function greatestTerm (clock: Clock): number {
  return FAR_TERM + Math.floor(clock.wallMs())
}

export function termsWithin ({ maxGroups }: Limits) {
  return v.pipe(v.array(v.tuple([v.count, v.count])), v.maxLength(maxGroups + LEAST_SLICES))
}

export function beatWithin (limits: Limits) {
  const ms = v.pipe(v.count, v.maxValue(intervals.maxMemberAwayMs))
  const name = v.pipe(v.string(), v.maxLength(limits.maxConsumerGroupBytes))
  const claims = v.object({
    /** The placement groups that have a replica in its process, host or zone. */
    near: v.pipe(v.array(v.count), v.maxLength(limits.maxGroups)),
    /** Its program may still be at work on these. */
    holds: termsWithin(limits),
    /** Later terms, for which holders have refused it. */
    fenced: termsWithin(limits)
  })
  return v.object({
    name,
    /** Tells two processes of one name apart. */
    life: name,
    /** Of that life. It tells the later of two, whatever their clocks say. */
    ageMs: v.count,
    /** By the clock of the node that is asked. Null until that has told it. */
    sentAt: v.nullable(NodeTime),
    /** Grows with each beat of a life: they may overtake each other. */
    sequence: v.count,
    heartbeatMs: v.number(),
    failureTimeoutMs: v.number(),
    /** How long its slices wait for a later life of its name; 0 where it has no static name. */
    awayMs: ms,
    /** How long it may keep a slice that was revoked. */
    handOverMs: ms,
    /** It was given cursors for all shards when it started, so it reads all of them or none. */
    isExclusive: v.boolean(),
    /** Grows whenever the claims change. */
    claimsVersion: v.count,
    /** Absent once the node has answered a beat with this version: they are long. */
    claims: v.optional(claims),
    /** Members that were there by the last answer; 0 before the first. */
    members: v.count,
    /** The cache for its dead letters. It takes replays of these. */
    deadLetters: v.optional(name),
    isLast: v.boolean()
  })
}
export type SentBeat = v.InferOutput<ReturnType<typeof beatWithin>>
export type Claims = NonNullable<SentBeat['claims']>
export type MemberBeat = Omit<SentBeat, 'claims'> & Claims

/** A dead letter that is being replayed. `isDelete` if the change that failed was a delete. */
export const ReplayedLetter = v.object({ version: v.count, isDelete: v.boolean() })
export type ReplayedLetter = v.InferOutput<typeof ReplayedLetter>

export const Assignment = v.object({
  /** It has to give up all others. Absent if they are exactly those that it holds. */
  slices: v.optional(v.array(v.tuple([v.count, v.count]))),
  /** Slices that it says it holds, with the later term under which they were granted since. */
  taken: v.optional(v.array(v.tuple([v.count, v.count]))),
  /** Dead letters that it is to replay: each key, and its letter. */
  replays: v.optional(v.array(v.tuple([v.string(), ReplayedLetter]))),
  members: v.count,
  /**
   * `moving`: it may get more soon. `replaced`: a later process has its name. `undated`: the beat
   * was too old, did not tell its time, or referred to claims that the node does not have. Nothing
   * of that answer counts but `now`.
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
