/**
 * Every interval of the system, with its meaning, its range and its default. Code elsewhere names
 * an interval from here, or takes a half of the time that a call has. A time that a platform fixes,
 * such as the longest delay of setTimeout, stands beside the code that meets it.
 *
 *   Timing      the settings of a configuration; those left out follow from heartbeatMs
 *   Pace        how often nodes are heard and which silence means that one is gone: of the whole
 *               cluster, as its heartbeats say (replication/membership/cluster-pace.ts, SPEC R13)
 *   functions   intervals derived from these two; a caller asks anew at each use, for the pace
 *               changes
 *   intervals   fixed ones, which no configuration needs to set
 *
 * An interval is here, a bound on resources is in limits.ts. So is a time that bounds what is kept,
 * or how far a version may lie in the future.
 */
import * as v from './checks/schema.js'
import { ConfigError } from './errors.js'

const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS
export const DEFAULT_REPLAY_WINDOW_MS = 7 * DAY_MS

const interval = (min: number, max = HOUR_MS) =>
  v.pipe(v.number(), v.minValue(min), v.maxValue(max))

/** Least and most of a setting, in a configuration and on the wire. */
const RANGES = { heartbeatMs: [10, 60_000], failureTimeoutMs: [30, 600_000] } as const

const DEFAULT_HEARTBEAT_MS = 500
/** Five heartbeats in a row may be lost before a node counts as gone. */
const BEATS_UNTIL_GONE = 6
/** With fewer, one lost heartbeat and a little delay would look like a dead node. */
const MIN_BEATS_UNTIL_GONE = 3
/** A whole heartbeat and some room: each node is heard once, even if the hello was lost. */
const BEATS_TO_JOIN = 1.4
/** A holder that takes nothing for so many is waited for no longer (broughtPatienceMs). */
const BEATS_TO_TAKE = 40
/**
 * A newcomer listens so long at least, whatever its own heartbeat: the nodes it waits for have
 * heartbeats of their own, and answer its hello within MAX_ANSWER_REST_MS plus MAX_BEAT_SOON_MS.
 * The rest is for processes that are busy.
 */
const MIN_JOIN_WAIT_MS = 700
/** So soon a node answers the first hello after a rest, whatever its heartbeats. */
const MAX_BEAT_SOON_MS = 50
/** However many say hello, each node answers them with four heartbeats in a second. */
const MAX_ANSWER_REST_MS = 250

/** Each of these three makes intervals.followMs longer, for all timings. */
const MAX_FLUSH_INTERVAL_MS = 200
const MAX_FLUSH_REST_MS = 50
/** From the flush of a holder until the others have merged it, where nothing is lost. */
const MERGED_WITHIN_MS = 50

/** The `timing` of a node's or client's configuration. All values are milliseconds. */
export const TimingConfig = v.strictObject({
  /**
   * How long writes are batched after a flush before they are logged and replicated, from 0 to 200.
   * The first write after an idle period is flushed at once. A longer interval coalesces more
   * writes to one record, and a shorter one replicates sooner; 1 to 50 is sensible. Use the same
   * value on every node, because each assumes that the others flush as often. On a client it is how
   * long writes are batched before they are sent, at most 2. Default: 5.
   */
  flushIntervalMs: v.optional(interval(0, MAX_FLUSH_INTERVAL_MS), 5),
  /**
   * How long changes are batched before consumers are notified, from 0 to 3,600,000. A longer
   * interval saves messages and polls, and a shorter one delivers sooner; 1 to 1,000 is sensible.
   * The first change after an idle period is announced at once. With fewer than 128 changes per
   * interval, the interval is up to 9.4 ms shorter, so set 20 or more for many consumers. Default:
   * 10.
   */
  hintIntervalMs: v.optional(interval(0), 10),
  /**
   * The longest that a write stays in memory before it is stored, if no caller waits for that, from
   * 0 to 3,600,000. A crash may lose such writes on this node. A longer interval commits less
   * often; 5 to 1,000 is sensible. Default: 20.
   */
  storeIntervalMs: v.optional(interval(0), 20),
  /**
   * The interval of a node's heartbeats, from 10 to 60,000. A shorter one detects lost messages and
   * dead nodes sooner, but every node receives every heartbeat; 100 to 5,000 is sensible. A client
   * sends no heartbeats and adopts the cluster's interval, so on a client this is only a minimum.
   * Default: 500.
   */
  heartbeatMs: v.optional(interval(...RANGES.heartbeatMs)),
  /**
   * The silence after which a node counts as down, from 30 to 600,000 and at least three
   * heartbeats. A shorter one fails over sooner, and a longer one tolerates pauses and lost
   * heartbeats; 4 to 20 heartbeats are sensible. On a client this is only a minimum. Default: six
   * heartbeats.
   */
  failureTimeoutMs: v.optional(interval(...RANGES.failureTimeoutMs)),
  /**
   * How long a starting node listens for others before it joins, from 0 to 3,600,000. With less
   * than one heartbeat it may not notice that its name is taken. If it finds a node with a longer
   * heartbeat interval, it listens for at least 1.4 times that interval. Default: 1.4 heartbeats,
   * and at least 700.
   */
  joinWaitMs: v.optional(interval(0)),
  /**
   * The pause between a starting node's two probes for other nodes, from 0 to 3,600,000. Only if
   * neither finds one does it consider itself the first replica of its placement groups. The pause
   * must be longer than a failover to another NATS server takes. A shorter one makes the first node
   * ready sooner; 1,200 to 10,000 is sensible. An in-process network needs only one probe. Default:
   * 1500.
   */
  settleMs: v.optional(interval(0), 1500),
  /**
   * How long a node without a disk may be unreachable before its data is declared lost, from 0 to
   * 366 days. Until then, a placement group without an in-sync replica waits for it. Absences in
   * quick succession add up, unless the node was ready in between. A longer time tolerates longer
   * network outages, and a shorter one resumes service sooner; 10 seconds to 10 minutes are
   * sensible. Default: one minute.
   */
  memoryLostAfterMs: v.optional(interval(0, 366 * DAY_MS), 60_000),
  /**
   * How long a node with a disk may be unreachable before the placement groups that are served
   * without it stop counting it as a replica, from 0 to 366 days. Until then the status lists it as
   * away, and a salvage waits for it. No data is given up: a placement group without an in-sync
   * replica waits until the node returns or `forget` is called. 5 minutes to a day are sensible.
   * Default: 10 minutes.
   */
  diskLostAfterMs: v.optional(interval(0, 366 * DAY_MS), 600_000),
  /**
   * How long a closing node waits for others to take over its placement groups, from 0 to
   * 3,600,000. Keep it below your supervisor's grace period, which is often 10 or 30 s. With 0 the
   * node leaves at once, and data that only it has is unavailable until it returns. Default: 8000.
   */
  drainTimeoutMs: v.optional(interval(0), 8000),
  /**
   * How often replicas check for tombstones that can be purged, from 10 to 3,600,000. A shorter
   * interval frees memory sooner, but each check costs messages. Default: one minute.
   */
  collectIntervalMs: v.optional(interval(10), 60_000),
  /**
   * How long an unused shard stays in memory on a node with a `dataDir`, from 10 ms to 366 days. A
   * longer time spares the next query a disk read, but uses more of the memory budget. Default: one
   * hour.
   */
  shardIdleMs: v.optional(interval(10, 366 * DAY_MS), HOUR_MS),
  /**
   * The least time that a tombstone is kept, up to 366 days. A longer time tolerates slower
   * replication, but costs memory. Default: 10 minutes.
   */
  tombstoneMinAgeMs: v.optional(interval(0, 366 * DAY_MS), 600_000),
  /**
   * The age at which a tombstone is purged even if a consumer group has not seen it, which is then
   * reset. A limit frees memory while a group is away. From `tombstoneMinAgeMs` to 366 days.
   * Default: tombstones wait until the group expires.
   */
  tombstoneMaxAgeMs: v.optional(interval(0, 366 * DAY_MS)),
  /**
   * The least time that a delete is remembered, up to 366 days. Afterwards an older event can bring
   * the record back. A limit saves about 30 bytes of disk for each delete. Default: no limit.
   */
  deleteMemoryMs: v.optional(interval(0, 366 * DAY_MS)),
  /**
   * How long after their arrival events may come again or out of order, up to 366 days. For at
   * least so long the ids and positions of increments are remembered, operations with an event time
   * stay separate, and an expiry hides older events. Use the same value on every node. Default: 7
   * days.
   */
  replayWindowMs: v.optional(interval(0, 366 * DAY_MS), DEFAULT_REPLAY_WINDOW_MS),
  /**
   * A consumer group expires, as if by `forgetGroup`, when none of its consumers has run for this
   * long, or up to 50% later. If it returns, it reads everything again, with the shards listed in
   * `resets`. From a second to 3,660 days; use the same value on every node. Raise it for jobs that
   * run rarely. Below a minute, a restart of nodes may expire running groups. Default: 30 days.
   */
  consumerGroupIdleMs: v.optional(interval(1000, 3660 * DAY_MS), 30 * DAY_MS),
  /**
   * Tombstones are no longer kept for a consumer group when none of its consumers has run for this
   * long, or up to an eighth of it plus an hour later. If it returns, it rereads the shards in
   * which it missed a delete, which are listed in `resets`. From a second to 3,660 days; use the
   * same value on every node. Set it to free memory while a group is away. Default: tombstones
   * wait until the group expires.
   */
  consumerGroupAbandonedMs: v.optional(interval(1000, 3660 * DAY_MS)),
  /**
   * How often a node compares each of its shards with the other replicas and with its own store,
   * and repairs what differs from the majority. Up to 366 days. With 0 it starts no comparisons,
   * but still answers those of others. A shorter period finds damage sooner, but uses more CPU and
   * disk. Default: 1 day.
   */
  scrubPeriodMs: v.optional(interval(0, 366 * DAY_MS), DAY_MS),
  /**
   * How long a node may take to answer one request, or to accept a write that another replica could
   * take, from 10 to 3,600,000. Then the next replica is tried, or the same one with twice the
   * time. It is also the default `timeoutMs` of a read or status call, with all its
   * attempts. A shorter time fails over sooner, and a longer one allows large replies over slow
   * links; 500 to 30,000 is sensible. Default: 3000.
   */
  requestTimeoutMs: v.optional(interval(10), 3000)
})
type GivenTiming = v.InferOutput<typeof TimingConfig>

/** The heartbeat interval, and the silence after which a node counts as down. */
export interface Pace {
  readonly heartbeatMs: number
  readonly failureTimeoutMs: number
}

/** A checked configuration, with every value. */
export type Timing = { readonly [name in keyof GivenTiming]-?: number }

/** @throws ConfigError on values that contradict each other, quoting both */
export function timingOf (given: GivenTiming): Timing {
  const { heartbeatMs = DEFAULT_HEARTBEAT_MS, tombstoneMinAgeMs } = given
  const { tombstoneMaxAgeMs = Infinity, deleteMemoryMs = Infinity } = given
  const { consumerGroupAbandonedMs = Infinity } = given
  const failureTimeoutMs = given.failureTimeoutMs ?? heartbeatMs * BEATS_UNTIL_GONE
  if (tombstoneMaxAgeMs < tombstoneMinAgeMs) {
    throw new ConfigError(
      `tombstoneMaxAgeMs ${tombstoneMaxAgeMs} is less than tombstoneMinAgeMs ${tombstoneMinAgeMs}`
    )
  }
  if (failureTimeoutMs < heartbeatMs * MIN_BEATS_UNTIL_GONE) {
    const most = Math.floor(failureTimeoutMs / MIN_BEATS_UNTIL_GONE)
    throw new ConfigError(
      `failureTimeoutMs ${failureTimeoutMs} is less than three times heartbeatMs ` +
        `${heartbeatMs}${given.heartbeatMs === undefined ? ' (the default)' : ''}, so one lost ` +
        `heartbeat would look like a dead node. Set heartbeatMs to at most ${most} too, or ` +
        `failureTimeoutMs to at least ${heartbeatMs * MIN_BEATS_UNTIL_GONE}`
    )
  }
  return {
    ...given,
    tombstoneMaxAgeMs,
    deleteMemoryMs,
    consumerGroupAbandonedMs,
    heartbeatMs,
    failureTimeoutMs,
    joinWaitMs: given.joinWaitMs ?? Math.max(MIN_JOIN_WAIT_MS, heartbeatMs * BEATS_TO_JOIN)
  }
}

/**
 * The timing of a client, which sends no heartbeats: a failure timeout alone is the least that it
 * accepts, and says nothing about heartbeats.
 * @throws ConfigError as timingOf
 */
export function clientTimingOf (given: GivenTiming): Timing {
  if (given.heartbeatMs !== undefined || given.failureTimeoutMs === undefined) {
    return timingOf(given)
  }
  const usualMs = DEFAULT_HEARTBEAT_MS * BEATS_UNTIL_GONE
  return timingOf({ ...given, failureTimeoutMs: Math.max(given.failureTimeoutMs, usualMs) })
}

/** The pace that a client insists on, however fast its cluster is: 0 where it sets nothing. */
export function paceFloor ({ heartbeatMs = 0, failureTimeoutMs }: GivenTiming): Pace {
  return { heartbeatMs, failureTimeoutMs: failureTimeoutMs ?? heartbeatMs * BEATS_UNTIL_GONE }
}

/** A pace as another node said it, brought into the ranges of a configuration. */
export function boundedPace (said: Pace): Pace {
  const clamp = (value: number, [min, max]: readonly [number, number]) =>
    Math.min(max, Math.max(min, value))
  const heartbeatMs = clamp(said.heartbeatMs, RANGES.heartbeatMs)
  const least = heartbeatMs * MIN_BEATS_UNTIL_GONE
  return {
    heartbeatMs,
    failureTimeoutMs: Math.max(least, clamp(said.failureTimeoutMs, RANGES.failureTimeoutMs))
  }
}

/** The larger of both values each. */
export function slowerPace (a: Pace, b: Pace): Pace {
  return {
    heartbeatMs: Math.max(a.heartbeatMs, b.heartbeatMs),
    failureTimeoutMs: Math.max(a.failureTimeoutMs, b.failureTimeoutMs)
  }
}

/**
 * How long a heartbeat out of turn waits for more news. A client that connects waits for such a
 * heartbeat.
 */
export function beatSoonMs ({ heartbeatMs }: Pick<Timing, 'heartbeatMs'>): number {
  return Math.min(heartbeatMs / 10, MAX_BEAT_SOON_MS)
}

/** How long a node that has answered a hello gathers others, and answers them together. */
export function answerRestMs ({ heartbeatMs }: Pick<Timing, 'heartbeatMs'>): number {
  return Math.min(heartbeatMs / 2, MAX_ANSWER_REST_MS)
}

/** A node that is silent for longer is not heard any more, though it may not be gone. */
export function heardLatelyMs ({ heartbeatMs }: Pace): number {
  return heartbeatMs * 2
}

/**
 * For how long partial heartbeats tell a change at least. A listener that has missed all of them
 * has taken their node for gone, a sweep and a heartbeat after the failure timeout at the latest.
 */
export function changeSpanMs ({ heartbeatMs, failureTimeoutMs }: Pace): number {
  return failureTimeoutMs + heartbeatMs * 2
}

/** How often a node sends a whole heartbeat that nobody has asked for. */
export function wholeEveryMs ({ heartbeatMs }: Pick<Timing, 'heartbeatMs'>): number {
  return heartbeatMs * intervals.wholeEveryBeats
}

/** How often the view is searched for silent members: a silence is seen one heartbeat late. */
export function sweepIntervalMs ({ heartbeatMs }: Pace): number {
  return heartbeatMs
}

/** The delay after so many failures in a row, of a handler or of a connector. */
export function handlerBackoffMs (firstMs: number, failures: number): number {
  return Math.min(firstMs * 2 ** (failures - 1), intervals.maxHandlerBackoffMs)
}

/** How often a member of a consumer group beats: more often while it waits for slices. */
export function memberBeatMs ({ heartbeatMs }: Pace, isStable: boolean): number {
  return heartbeatMs / (isStable ? 2 : 10)
}

/**
 * How long a member waits for its coordinator, and the next one then for the other members. Both
 * together are the time in which a member that died with its coordinator has to be replaced.
 */
export function coordinatorPatienceMs ({ failureTimeoutMs }: Pace): number {
  return failureTimeoutMs / 2
}

/** How long a node that joins listens: longer than it was set to where the pace is slower. */
export function joinWaitMs (timing: Timing, { heartbeatMs }: Pace): number {
  return heartbeatMs <= timing.heartbeatMs
    ? timing.joinWaitMs
    : Math.max(timing.joinWaitMs, heartbeatMs * BEATS_TO_JOIN)
}

/**
 * How long the other holders are waited for once the network is back that was away: each has found
 * a server and is heard once by then, or is gone.
 */
export function reunionMs ({ settleMs }: Pick<Timing, 'settleMs'>, { heartbeatMs }: Pace): number {
  return Math.max(MIN_JOIN_WAIT_MS, heartbeatMs * BEATS_TO_JOIN, settleMs)
}

/**
 * How long a placement group waits for a holder that takes nothing more of what this node brought:
 * it was asked again and again by then, and had twice the time that it rests after a refusal.
 */
export function broughtPatienceMs ({ heartbeatMs }: Pace): number {
  return Math.max(heartbeatMs * BEATS_TO_TAKE, intervals.refusedRestMs * 2)
}

/**
 * After so long a silence no node is preferred for being near (SPEC R41): two heartbeats have
 * failed to come, or more where the failure timeout says that they often do.
 */
export function lateBeatMs ({ heartbeatMs, failureTimeoutMs }: Pace): number {
  return Math.max(heartbeatMs * 2, failureTimeoutMs / 2)
}

/** How long a gap may close by itself: a batch that the next one overtook is a flush behind. */
export function gapPatienceMs ({ flushIntervalMs }: Pick<Timing, 'flushIntervalMs'>): number {
  return flushIntervalMs * 4
}

/** The pause after so many things were sent on together (calls/gathering.ts). */
export function gatherPauseMs (intervalMs: number, count: number): number {
  const { fewGathered, manyGathered, maxPauseCutMs } = intervals
  const share = Math.min(1, Math.max(fewGathered, count) / manyGathered)
  return intervalMs - Math.min(intervalMs, maxPauseCutMs) * (1 - share)
}

/** The part of the time for an answer that its way back may take: the rest is the replicas'. */
export function answerReserveMs (waitMs: number): number {
  return Math.min(intervals.maxAnswerReserveMs, waitMs / 4)
}

/**
 * How long one of several nodes may take that could all answer: a silent one leaves the others as
 * much of the time. It is twice as long with each time that the node has not answered yet: a lost
 * message costs little, and a slow answer comes at last.
 * @param silences how often the node did not answer in time
 */
export function attemptMs (
  { requestTimeoutMs }: Pick<Timing, 'requestTimeoutMs'>,
  leftMs: number,
  nodes: number,
  silences = 0
): number {
  return Math.min(requestTimeoutMs * 2 ** silences, leftMs / Math.max(1, nodes))
}

/** The time between two offers of a node to other regions while nothing changes. */
export function regionBeatMs ({ heartbeatMs }: Pick<Timing, 'heartbeatMs'>): number {
  return 2 * heartbeatMs
}

/** The longest wait for an answer of another region. By default 256 KiB come at 25 kbit/s in it. */
export function regionAnswerMs ({ requestTimeoutMs }: Pick<Timing, 'requestTimeoutMs'>): number {
  return 30 * requestTimeoutMs
}

/** Pause before a write is tried elsewhere, after so many attempts. */
export function writeRetryMs (attempts: number): number {
  return Math.min(intervals.maxWriteRetryMs, intervals.minWriteRetryMs * 2 ** (attempts - 1))
}

/** Pause before the reminder of this number, from 1 up, of a request without an answer. */
export function reminderMs (number: number): number {
  return Math.min(intervals.maxReminderMs, intervals.minReminderMs * 2 ** (number - 1))
}

/** Pause before holders that could not answer are asked again, after so many rounds. */
export function readRetryMs (rounds: number): number {
  return Math.min(intervals.maxReadRetryMs, intervals.minReadRetryMs * 2 ** (rounds - 1))
}

/** Pause before a commit is tried again, after so many failures in a row. */
export function storeRetryMs (failures: number): number {
  return Math.min(intervals.maxStoreRetryMs, intervals.minStoreRetryMs * 2 ** (failures - 1))
}

/** Pause after a flush: flushing costs a bounded share of the time, and latency stays bounded. */
export function flushRestMs (tookMs: number): number {
  return Math.min(intervals.maxFlushRestMs, tookMs * intervals.flushRestFactor)
}

/**
 * The further rest of a split whose timer was so late. The event loop is busy then, and each step
 * would add to the backlog of the writers. A timer of an idle loop is up to a millisecond late.
 */
export function splitYieldMs (lateMs: number): number {
  return Math.min(intervals.maxSplitYieldMs, Math.max(0, lateMs - 1) * intervals.splitYieldFactor)
}

/** How long another node may take to publish what it has taken. */
export function flushedMs ({ flushIntervalMs }: Pick<Timing, 'flushIntervalMs'>): number {
  return flushIntervalMs + intervals.maxFlushRestMs
}

/**
 * How long changes of the roster gather before they are written down: a slow disk, for which the
 * event loop waits, is asked less often.
 */
export function rosterSaveMs (lastTookMs: number): number {
  const { minRosterSaveMs, maxRosterSaveMs, rosterRestFactor } = intervals
  return Math.min(maxRosterSaveMs, minRosterSaveMs + lastTookMs * rosterRestFactor)
}

/**
 * How often a consumer looks for lost hints. Two looks in a row must see different heartbeats, or
 * every change would look like a lost hint; and two looks end within five heartbeats (SPEC C6).
 */
export function hintCheckIntervalMs ({ heartbeatMs }: Pace): number {
  return heartbeatMs * 2
}

/**
 * How long a shard may be ahead of every replica before it is read again from the start: longer
 * than a node that has the rest may be away without being given up.
 */
export function behindPatienceMs ({ failureTimeoutMs }: Pace): number {
  return failureTimeoutMs * 3
}

/**
 * How long a consumer that ends when it is idle waits while no holder can answer: one that is gone
 * has been noticed by then, and another has taken over.
 */
export function stalledPatienceMs ({ failureTimeoutMs }: Pace): number {
  return failureTimeoutMs * 2
}

/**
 * How long `consume --until-idle` waits through an outage: a node can restart meanwhile. It is
 * longer than behindPatienceMs, which begins anew with each consumer.
 */
export function outagePatienceMs ({ failureTimeoutMs }: Pace): number {
  return Math.max(10_000, failureTimeoutMs * 10)
}

/** How long to wait for the heartbeat of a node that another node named: then the node is gone. */
export function namedNodePatienceMs ({ failureTimeoutMs }: Pace): number {
  return failureTimeoutMs
}

/** How long `ingest` gives a write: to notice that a node died and to find the next one. */
export function ingestTimeoutMs ({ failureTimeoutMs }: Pace): number {
  return Math.max(20_000, failureTimeoutMs * 3)
}

/** How long `consume --until-idle` tries to commit while no replica answers. */
export function commitPatienceMs ({ failureTimeoutMs }: Pace): number {
  return Math.max(10_000, failureTimeoutMs * 3)
}

/**
 * How long a shard is said to be blocked by an entry that it cannot read, after it last met that
 * entry: peers are asked for it once in newerReleaseToldMs, and one of them may be late.
 */
export function newerFormMemoryMs (): number {
  return intervals.newerReleaseToldMs * 2
}

/** The date on which a consumer group was in use is renewed when it is so old. */
export function groupRenewalMs (timing: Timing): number {
  return Math.min(timing.consumerGroupIdleMs, timing.consumerGroupAbandonedMs) / 8
}

/** How often nodes look for idle consumer groups. */
export function groupSweepMs (timing: Timing): number {
  return Math.min(groupRenewalMs(timing), intervals.maxAliveMs * 2)
}

/** How often a consumer says that it runs: twice between two of these looks. */
export function groupAliveMs (timing: Timing): number {
  return Math.floor(groupSweepMs(timing) / 2)
}

/** The smallest rate that a consumer can be given, in records per second. */
export function leastRatePerSecond (): number {
  return 1000 / intervals.maxRecordGapMs
}

/** Intervals, and counts of heartbeats, that no configuration needs to set. */
export const intervals = Object.freeze({
  /**
   * How long tombstones wait for a replica or region that has not seen them. It then gets a full
   * resync, with the compacted tombstones.
   */
  replicaTombstoneWaitMs: 7 * DAY_MS,
  /** Between two requests of `purge`, each of which lets a node try its waiting shards again. */
  purgePollMs: 500,
  /**
   * How long the removal of an element takes back repeated adds of one id: as long as tombstones
   * stay usually (tombstoneMinAgeMs), because a longer memory costs each change of the set. It
   * decides what a set shows, so it is part of the form: releases with another value would show
   * other elements, and no repair would find the difference.
   */
  removalMemoryMs: 600_000,
  /**
   * Such a removal is kept for this much longer than it counts: clocks differ by less. An add with
   * an id that is older than this is dated anew where it is taken, for its removal may be gone. So
   * this is part of the form as well.
   */
  removalMarginMs: 60_000,
  /**
   * The age that such an add may have at most once it is dated anew: well below removalMarginMs, so
   * that it is not too old again when it reaches its holder.
   */
  maxAgeAnewMs: 30_000,
  /**
   * How far the time that nodes agree on may go back. A field that expires within this time may
   * have expired before: then its tombstone is as old as that.
   */
  clockMarginMs: 60_000,
  /** How often the command that runs a node says what the node waits for while it is not ready. */
  readyReportMs: 5000,
  /**
   * Signals that follow each other within this time are one: npm passes Ctrl-C on to a command that
   * has had it from the terminal already.
   */
  sameSignalMs: 1000,
  /**
   * How long the calls of a process follow its last write to a record: by then its holder has
   * published it, which takes a flush and its rest, and the others have merged it.
   */
  followMs: MAX_FLUSH_INTERVAL_MS + MAX_FLUSH_REST_MS + MERGED_WITHIN_MS,
  /** A node that is back for longer has not crashed again: its next absence is a new one. */
  backForGoodMs: 30_000,
  /**
   * How often a node looks whether others have taken over a placement group that it hands over,
   * while it runs and when it leaves.
   */
  drainLookMs: 50,
  /** Between two steps of a split, each of a few milliseconds: others have their turns. */
  splitRestMs: 4,
  /** A split rests so many times as long as other work has kept its timer waiting ... */
  splitYieldFactor: 16,
  /** ... and this long at most: it ends also on a node that is never idle. */
  maxSplitYieldMs: 100,
  /** After so long a live delta has the rest of its heir made at once: gets lack it meanwhile. */
  maxDeltaWaitForHeirMs: DEFAULT_HEARTBEAT_MS,
  /** Changes of the roster gather at least so long before they are written down (rosterSaveMs). */
  minRosterSaveMs: 100,
  /** They gather at most so long: a node that crashes meanwhile starts with the roster before. */
  maxRosterSaveMs: 3000,
  /** A save of the roster is put off by this many times what the last one took. */
  rosterRestFactor: 10,
  /** Pause before a peer is asked again whether it has written down that this node is there. */
  rememberedRetryMs: 100,
  /**
   * Heartbeats in a row with the same difference between two replicas before it is repaired. Under
   * load replicas differ in most heartbeats, because something is on its way; that is not the same
   * difference twice.
   */
  stillBeats: 2,
  /** Heartbeats in a row with any difference before it is repaired: at 500 ms, every 10 s. */
  movingBeats: 20,
  /**
   * Heartbeats of a peer for which its repair lets that of another peer go first: at 500 ms, 10 s.
   * Then both may send the same, but a slow peer keeps back no longer what only this one has.
   */
  turnBeats: 20,
  /**
   * A consumer that has left a near holder which could not answer tries it again after so long. A
   * try may cost the time of a request.
   */
  nearAgainMs: 30_000,
  /** So many things in one message earn a pause of the whole interval (gatherPauseMs). */
  manyGathered: 128,
  /** Fewer count as so many: an interval has 16 messages at most. */
  fewGathered: 8,
  /** The most that few things take off a pause: a longer interval was set to save messages. */
  maxPauseCutMs: 10,
  /** A flush is put off by this many times what the last one took ... */
  flushRestFactor: 10,
  /** ... but never by more than this (flushRestMs). */
  maxFlushRestMs: MAX_FLUSH_REST_MS,
  /**
   * How long work may keep a turn of the event loop before timers and messages get theirs
   * (turns.ts). A turn may have several such budgets and a piece of 20 ms, and must end within
   * 50 ms on a slow machine too. It is large beside the few microseconds that a turn costs.
   */
  turnBudgetMs: 5,
  /** Writers may keep a flush of the program from its end. Then it does the rest at once. */
  maxSpreadFlushMs: 2000,
  /** A turn that took longer was made long by what has no budget: messages, or the program. */
  longTurnMs: 50,
  /** After such a turn commits and repairs get this much at most: a fifth of a usual heartbeat. */
  maxTurnCreditMs: 100,
  /**
   * How often fields that have expired are written down, for consumers to hear of it; reads leave
   * them out on time without that.
   */
  expirySweepMs: 1000,
  /** The pause within a long sweep, so that the node does other things most of the time. */
  expiryRestMs: 12,
  /** How soon shards that have changed are weighed, and those beyond the budget are spilled. */
  spillSoonMs: 10,
  /** How often a node looks for idle shards, and for tails that a start would have to read. */
  residencySweepMs: 1000,
  /** How long a shard that became hot is not pushed out by a hotter one. */
  minResidenceMs: 1000,
  /** Uses of a shard count half after so long, or sooner where there are many. */
  heatHalfLifeMs: 30_000,
  /** How often the hot set is written down, where it has changed. */
  hotSetSaveMs: 2000,
  /** How long a request or delta waits for a cold shard: as replyWaitMs, so that it is answered. */
  coldWaitMs: 2000,
  /** How long the records for the next pages of a scan wait for their reader. */
  keyWindowMs: 30_000,
  /** After so long a reply goes to no further cold shard. */
  coldReplyMs: 100,
  /** The first look for ended incarnations. Each wait doubles, up to collectIntervalMs. */
  firstLivesLookMs: 1000,
  /** Changes are offered to other regions so long after the first. Longer makes larger batches. */
  regionBatchMs: 50,
  /** Tombstones wait so long for a transfer between regions: six times their usual least age. */
  maxSparedMs: 3_600_000,
  /** An offer names the beat of its sender, and counts for three beats. No beat is longer. */
  maxRegionBeatMs: 120_000,
  /** The shortest pause by which takeovers keep to limits.maxTakeoverBytesPerMs. */
  takeoverRestMs: 50,
  /** The first shard of a life is scrubbed by then: lives may be short, and a start is busy. */
  firstScrubMs: 600_000,
  /** The shortest rest of a scrub, and its pause while it waits for a delta or a fold. */
  scrubRestMs: 10,
  /** A holder that has not added a shard up by then has no vote: 10 GB at the scrub's speed. */
  scrubPassMs: 600_000,
  /**
   * How often it is told again that a shard cannot read what a newer release wrote, and that a
   * peer is asked for such a shard again: it may have become history meanwhile.
   */
  newerReleaseToldMs: 60_000,
  /**
   * How often a placement group with such a shard, or with one that refuses what a peer has for
   * another reason, is compared with that peer, for the sake of its other shards: their deltas are
   * merged as they come, and a gap in them is mended at once. A shard of the second sort is fetched
   * as often: each time costs its whole difference.
   */
  refusedRestMs: 10_000,
  /**
   * How long a large answer may wait until those before it have left: less than one is waited for
   * by default (requestTimeoutMs), so that its first part comes in time. A request waits no longer
   * for its turn either.
   */
  replyWaitMs: 2000,
  /**
   * How long the blocks of a transfer that broke off are kept. A silent connection is replaced
   * within 15 s, and the next exchange follows within seconds.
   */
  brokenTransferMs: 60_000,
  /**
   * How long an answer of a repair should take on its link. Heartbeats and live deltas wait for as
   * long: one usual heartbeat, of the six after which a node counts as gone.
   */
  answerOnLinkMs: 500,
  /** A question that waits for a limit of repair is looked at so often: it may be urgent by now. */
  rateLookMs: 100,
  /** A diff that takes longer under a limit of repair is fetched after the other groups. */
  promptDiffMs: 2000,
  /** The speed of a link that was not used for so long is measured anew. */
  linkMemoryMs: 30_000,
  /**
   * Writes that are on their way to a holder for so long take no room any more
   * (maxWriteBytesAhead) once they have left: the holder has them, and waits for its replicas.
   */
  sendRoomMs: 500,
  /**
   * Within this time it is told at most timingToldTimes whether nodes agree on their timing: a
   * rolling change is told at once, and a node that starts again and again does not fill the log.
   * Whether the own clock differs is told once in it.
   */
  timingToldMs: 60_000,
  timingToldTimes: 4,
  /**
   * A wall clock that differs by more from those of the nodes is told of. A late heartbeat makes a
   * clock look off by less than this, and a clock that is off by this much still dates its writes
   * within limits.maxFutureMs.
   */
  clockDiffersMs: 10_000,
  /** It is right again when it differs by less: a clock near the bound is not told of each time. */
  clockAgreesMs: 5000,
  /** How far `latest` reaches back at most, for writers that hear the time of the nodes late. */
  slowestLinkMs: 1000,
  /**
   * A node's clock is taken from the fastest of its last 4 heartbeats, because a late heartbeat
   * makes a clock look slow. A clock that was set back is known after as many.
   */
  clockBeats: 4,
  /**
   * A process that stands still while it waits to judge silence asks the network anew, 4 times in
   * all. One that is always late has to notice a dead node as well.
   */
  hearingTries: 4,
  /** Heartbeats that have waited for a whole interval, and are taken in as one piece of work. */
  overdueBeatsAtOnce: 8,
  /**
   * At least one of so many heartbeats is whole: at 500 ms, one in 10 s. It serves a listener whose
   * hellos are lost.
   */
  wholeEveryBeats: 20,
  /**
   * How long the clock of a node that has left still counts: longer than a restart takes, or than
   * the network is away as a rule.
   */
  silentClockMs: 600_000,
  /**
   * Heartbeats of a later process under the name of a node before the node gives way. A single one
   * may have waited in the network while its process ended.
   */
  beatsToGiveWay: 2,
  /**
   * A step of the wall clock, or a suspension of the machine, that is shorter than this is not told
   * apart from the rounding of the clocks that it is read from.
   */
  clockStepMs: 100,
  /**
   * A timer of a program's own that is shorter than this says nothing about its clock, which may
   * count in larger steps.
   */
  tellingTimerMs: 20,
  /**
   * How much longer than the failure timeout a write may take if its caller does not say, and a
   * closing node waits for its writes.
   */
  writeTimeoutMs: 5000,
  /**
   * How long the waiting writes of a key go on to the replica that took the earlier ones, once
   * another replica is to be asked first. Only with a write concern that leaves replicas out.
   */
  maxFollowWritesMs: 200,
  /** The longest that writes gather behind unanswered batches, which may wait for other reasons. */
  maxWriteGatherMs: 10,
  /**
   * Writers slow down if their batches queue at a replica for longer. Far below any timeout, and
   * long enough for a node to stay busy while they do.
   */
  writeQueueTargetMs: 150,
  /**
   * The time that a holder is given for a write counts in such steps, so that writes of nearly the
   * same time share a batch: finer than the patience of any caller, coarser than maxWriteGatherMs.
   */
  writeWaitStepMs: 50,
  /** The most of a write's time that is left to the answer of its holder: a busy loop's turn. */
  maxAnswerReserveMs: 100,
  /** The longest that a caller may give a call, as every interval of a configuration. */
  maxCallTimeoutMs: HOUR_MS,
  /** The first pause before a write is tried elsewhere; it doubles each time (writeRetryMs). */
  minWriteRetryMs: 10,
  /**
   * The longest such pause. Trying goes on until the time the write was given is up: a server that
   * restarts takes seconds.
   */
  maxWriteRetryMs: 500,
  /**
   * How long a batch of writes, or a question for a few missing deltas, has no answer before the
   * first reminder; the pause doubles each time (reminderMs). An answer takes less as a rule.
   * Receivers that owe a confirmation are asked as often.
   */
  minReminderMs: 500,
  /** The longest such pause: how much a lost message costs a write with much time. */
  maxReminderMs: 2000,
  /**
   * How much longer than its time a writer may seem to wait for the outcome of a batch: its answer
   * or the next reminder may be late while connections break and come back.
   */
  lateReminderMs: 30_000,
  /**
   * The first pause before the holders of a placement group are asked again because none could
   * answer; it doubles each time (readRetryMs).
   */
  minReadRetryMs: 10,
  /**
   * The longest such pause: how long a holder may be ready before a reader that waits for it asks.
   */
  maxReadRetryMs: 500,
  /**
   * The longest that the rate of a consumer may leave between two records: 0.001 in a second. A
   * smaller rate is a mistake in a unit, and would look like a consumer that hangs.
   */
  maxRecordGapMs: 1_000_000,
  /**
   * A consumer with a rate saves up the records of so much time, and reads them in two portions:
   * a fast rate does not turn into a request per record.
   */
  rateBurstMs: 100,
  /**
   * Pause of a consumer where no holder could answer or continue its cursor, and between two looks
   * for the cursors that its consumer group committed.
   */
  consumerRetryMs: 20,
  /** How long the shards of a static member wait for it: a pod is started anew by then. */
  memberAwayMs: 30_000,
  maxMemberAwayMs: 3_600_000,
  /** How long a live member may go on working on a shard that is to move, by default. */
  handOverMs: 300_000,
  /** A consumer whose filter lets nothing through is given a batch to commit so often. */
  emptyBatchMs: 1000,
  /** Members of a new group that start so soon after each other share their earliest time. */
  sharedBeginningMs: 30_000,
  /** A Source sends a mark within so long, by default: as much comes again after a kill. */
  markEveryMs: 1000,
  /** A Source waits so long for the commit of a mark, by default. Slow targets need minutes. */
  markTimeoutMs: 600_000,
  /** The first delay before a connector tries again. It doubles (handlerBackoffMs). */
  connectorBackoffMs: 100,
  /** The time that a database sink aims at for one transaction, by default. */
  transactionMs: 1000,
  /** PostgreSQL ends the transaction of a database sink that has sent nothing for so long. */
  idleTransactionMs: 30_000,
  /** An event of a sink that is further ahead is a mistake of its own, and of no clock or zone. */
  farAheadMs: 86_400_000,
  /** The rows of a CSV wait so long for their sample before the user is told why. */
  csvSampleMs: 3000,
  /** A database change that is so much later than another one cannot come before it in the log. */
  changeTimeMarginMs: 60_000,
  /** A shard without a record for so long holds back no watermark, by default. */
  shardQuietMs: 5000,
  /** One attempt of an AsyncMap, or one request, by default: a holder is replaced within it. */
  lookupTimeoutMs: 10_000,
  /** A request without an answer is written again after so long, and then ever more seldom. */
  requestAgainMs: 1000,
  /** An answer is kept so long, by default, for a request that is repeated. */
  answerMemoryMs: 600_000,
  /** Between two looks at the lag of groups. Each walks through all that waits. */
  monitorMs: 10_000,
  /** A replay of a dead letter waits so long for its member, and then as long for its record. */
  replayMs: 30_000,
  /** Between two attempts of a member to read the record of a replay. */
  replayRetryMs: 250,
  /** A dashboard waits so long for the outcome of a replay. The usual retries take 1.5 s. */
  dashboardReplayWaitMs: 5000,
  /** A status lists a node that has left for so long, and longer while a cache lacks nodes. */
  departedNodeMs: 3_600_000,
  /** A node counts writes by shard and key for so long after the last request for its heat. */
  heatIdleMs: 30_000,
  /** Between two points of a dashboard's fine history, and between two samples of its shards. */
  dashboardTickMs: 1000,
  /** Between two points of its coarse history. */
  dashboardMinuteMs: 60_000,
  /** The least pause between two requests of a dashboard for a status, the heat or the lag. */
  dashboardPollMs: 2000,
  /** The oldest count of records that a dashboard accepts, from a node with millions of them. */
  dashboardMaxCountAgeMs: 120_000,
  /** A dashboard drops a result that no viewer has asked for in this time. */
  dashboardIdleMs: 10_000,
  /** A dashboard takes failures in this time after an incident for its effects. */
  dashboardSettleMs: 10_000,
  /** A read of records by a dashboard ends after this time. */
  dashboardCallMs: 10_000,
  /** A dashboard follows a record for so long, and the page asks again: a viewer may be gone. */
  dashboardStreamMs: 300_000,
  /** A dashboard tells of a failure for so long after its last event ... */
  dashboardRecentMs: 60_000,
  /** ... and for so long of a loss, of damage or of a conflict, as the alert rules do. */
  dashboardLastingMs: 3_600_000,
  /** A scrape waits so long for the sizes of files. Prometheus gives it 10 s in all. */
  storeSizesTimeoutMs: 2000,
  /** How old a record of a near cache gets at most, where no change reaches the process. */
  nearAgeMs: 60_000,
  /** The longest pause of a key whose handler throws. Its group commits nothing meanwhile. */
  maxHandlerBackoffMs: 30_000,
  /** The same among thousands of consumers of one process, which would retry all the time. */
  maxConsumerRetryMs: 2000,
  /** A consumer lets others ask once a holder has answered nothing for so long. */
  askingSlotMs: 100,
  /** A node answers limits.maxAskingConsumers small polls in about this time. */
  nearTripMs: 4,
  /** A page that may wait for less does not wait for an order of keys: one turn may be as long. */
  minOrderWaitMs: 100,
  /** A page fetched ahead is not used after so long: a slow program gets current ones. */
  prefetchedMs: 50,
  /** A consumer says so often at least that it runs (groupAliveMs). */
  maxAliveMs: HOUR_MS / 2,
  /** How often it looks whether that is due: nodes may want it sooner, or may not have answered. */
  aliveLookMs: 10_000,
  /** How long a batch of an import may take, where the caller does not say: a node may die. */
  importTimeoutMs: 30_000,
  /** How often a tally is told: of events that may come thousands of times a second. */
  tallyMs: 1000,
  /**
   * Pause before a failed commit is tried again; it doubles with every failure, and a full disk is
   * nothing to hammer on.
   */
  minStoreRetryMs: 100,
  /**
   * The longest such pause: how late it may be noticed that space was freed. A writer that is
   * faster than the store, and an exchange, wait no longer for a commit.
   */
  maxStoreRetryMs: 5000,
  /**
   * Opening a store waits this long for another process to let go of the file; its thread stands
   * still meanwhile.
   */
  storeLockWaitMs: 250,
  /**
   * The longest that a read or the end of the process waits for the thread of the stores. A disk
   * that works answers sooner, and a thread that has died never does.
   */
  storeAnswerWaitMs: 60_000,
  /**
   * A commit to SQLite that takes longer stops the event loop until it is done, so that the others
   * take the node for gone. They do so this much later than for a process that is stopped. A disk
   * that is only slow must stay below it: its node would leave and join with each commit.
   */
  storeStallMs: 10_000,
  /** A commit or setting that waits longer for SQLite is told of: healthy ones take a few ms. */
  storeSlowMs: 1000,
  /**
   * How long a client looks for the cluster's nodes, where it does not say. Nodes answer a hello
   * within MAX_ANSWER_REST_MS plus MAX_BEAT_SOON_MS; the rest is for nodes that start at the same
   * time and for processes that are busy.
   */
  connectTimeoutMs: 3000,
  /** How long the first connection to NATS may take, over all servers. */
  natsConnectTimeoutMs: 3000,
  /** How long a server has at first to greet. Another one must fit into natsConnectTimeoutMs. */
  natsDialTimeoutMs: 2000,
  /** Between two attempts at the same server ... */
  natsReconnectWaitMs: 250,
  /** ... and up to so much more, at random: clients do not all meet a restarted server at once. */
  natsReconnectJitterMs: 750,
  /** How often a NATS server is pinged; after two without an answer the connection is dead. */
  natsPingIntervalMs: 5000,
  /**
   * How long an in-process network that reorders holds a message back at most: long enough for
   * another to overtake it, too short for it to look lost.
   */
  maxHoldBackMs: 10,
  /**
   * Before a subscription that a NATS server refused is asked for again. Each attempt is a line in
   * the log of the server, and a node has a dozen subscriptions.
   */
  natsRefusedRetryMs: 5000,
  /** How long closing waits for published messages to reach the server. */
  natsCloseTimeoutMs: 2000,
  /**
   * How long a network of the program's own may take to close before closing fails by name: longer
   * than NATS takes, for a network that also waits for its last messages.
   */
  adapterCloseTimeoutMs: 5000,
  /**
   * How long a closing node waits for a store to write what is left and to close, together, before
   * closing fails by name: longer than a full buffer takes on a slow disk, shorter than the 30 s
   * that supervisors commonly give a process to end.
   */
  storeCloseTimeoutMs: 12_000,
  /** How long each step back may take where opening failed: the caller waits for the reason. */
  undoTimeoutMs: 2000,
  /** Between two looks of `consume --until-idle` for signs of an outage (outagePatienceMs). */
  outageLookMs: 250,
  /** A link had stalled where an answer takes so much longer than the next one. Less is noise. */
  heldUpAnswerMs: 100,
  /** Pause between attempts of `consume` to commit (commitPatienceMs). */
  commitRetryMs: 250,
  /** Between two looks of `top` and `status --watch`, where the user does not say. */
  liveViewMs: 1000,
  /** How old the counts of records may be there: each count walks all records of a node. */
  liveCountAgeMs: 5000,
  /** How often `consume` looks whether its reader has left, where its output is a socket. */
  readerCheckMs: 1000,
  /** How long `consume` waits for its reader to take a batch, once it was told to end. */
  slowReaderMs: 2000,
  /** How often `dump` looks whether a node was heard by now (namedNodePatienceMs). */
  namedNodePollMs: 10,
  /** The demo's nodes are alone on their network: there is hardly anything to listen for. */
  demoJoinWaitMs: 50,
  /** How often the demo looks whether its nodes are ready, or have settled. */
  demoPollMs: 5,
  /** How long the demo lets replicas and consumers settle, beside the time its slow one needs. */
  demoSettleMs: 20_000
})
