/**
 * Every interval of the system, with its meaning, range and default. Other code takes its intervals
 * from here, or uses half of a call's timeout. A time that the platform fixes, such as the longest
 * delay of setTimeout, is defined beside the code that it affects.
 *
 *   Timing      the configurable settings. Those that are not set follow from heartbeatMs
 *   Pace        the heartbeat interval and failure timeout of the whole cluster, learned from
 *               its heartbeats (replication/membership/failure-detector.ts, SPEC R13)
 *   functions   intervals derived from these two. Call them at each use: the pace can change
 *   intervals   fixed intervals, which need no configuration
 *
 * Limits on resources are in limits.ts. That includes times that bound what is kept, or how far a
 * version may lie in the future.
 */
import * as v from './checks/schema.js'
import { ConfigError } from './errors.js'

const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS
export const DEFAULT_REPLAY_WINDOW_MS = 7 * DAY_MS

const interval = (min: number, max = HOUR_MS) =>
  v.pipe(v.number(), v.minValue(min), v.maxValue(max))

/** The minimum and maximum of these settings, both in a configuration and on the wire. */
const RANGES = { heartbeatMs: [10, 60_000], failureTimeoutMs: [30, 600_000] } as const

const DEFAULT_HEARTBEAT_MS = 500
/** Five heartbeats in a row may be lost before a node counts as gone. */
const HEARTBEATS_UNTIL_DOWN = 6
/** With fewer, one lost heartbeat and a little delay would look like a dead node. */
const MIN_HEARTBEATS_UNTIL_DOWN = 3
/**
 * One heartbeat interval plus a margin, so that each node is seen once even if the hello was lost.
 */
const HEARTBEATS_TO_JOIN = 1.4
/**
 * A replica that fetches nothing for this many heartbeats is no longer waited for
 * (recoveryTimeoutMs).
 */
const HEARTBEATS_TO_FETCH = 40
/**
 * The least time that a joining node listens, whatever its own heartbeat interval. The other nodes
 * have their own intervals, and answer its hello within MAX_HELLO_LINGER_MS plus
 * MAX_HEARTBEAT_SOON_MS. The remainder allows for busy processes.
 */
const MIN_JOIN_WAIT_MS = 700
/**
 * A node answers the first hello after an idle period within this time, whatever its heartbeat
 * interval.
 */
const MAX_HEARTBEAT_SOON_MS = 50
/** However many hellos arrive, a node answers them with four heartbeats a second. */
const MAX_HELLO_LINGER_MS = 250

/** This constant and the next two add up to `intervals.followMs`, whatever the configuration. */
const MAX_FLUSH_INTERVAL_MS = 200
const MAX_FLUSH_PAUSE_MS = 50
/**
 * The time from a replica's flush until the other replicas have merged it, if no message is lost.
 */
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

/** @throws ConfigError if two values contradict each other. It quotes both */
export function timingOf (given: GivenTiming): Timing {
  const { heartbeatMs = DEFAULT_HEARTBEAT_MS, tombstoneMinAgeMs } = given
  const { tombstoneMaxAgeMs = Infinity, deleteMemoryMs = Infinity } = given
  const { consumerGroupAbandonedMs = Infinity } = given
  const failureTimeoutMs = given.failureTimeoutMs ?? heartbeatMs * HEARTBEATS_UNTIL_DOWN
  if (tombstoneMaxAgeMs < tombstoneMinAgeMs) {
    throw new ConfigError(
      `tombstoneMaxAgeMs ${tombstoneMaxAgeMs} is less than tombstoneMinAgeMs ${tombstoneMinAgeMs}`
    )
  }
  if (failureTimeoutMs < heartbeatMs * MIN_HEARTBEATS_UNTIL_DOWN) {
    const most = Math.floor(failureTimeoutMs / MIN_HEARTBEATS_UNTIL_DOWN)
    throw new ConfigError(
      `failureTimeoutMs ${failureTimeoutMs} is less than three times heartbeatMs ` +
        `${heartbeatMs}${given.heartbeatMs === undefined ? ' (the default)' : ''}, so one lost ` +
        `heartbeat would look like a dead node. Set heartbeatMs to at most ${most} too, or ` +
        `failureTimeoutMs to at least ${heartbeatMs * MIN_HEARTBEATS_UNTIL_DOWN}`
    )
  }
  return {
    ...given,
    tombstoneMaxAgeMs,
    deleteMemoryMs,
    consumerGroupAbandonedMs,
    heartbeatMs,
    failureTimeoutMs,
    joinWaitMs: given.joinWaitMs ?? Math.max(MIN_JOIN_WAIT_MS, heartbeatMs * HEARTBEATS_TO_JOIN)
  }
}

/**
 * The timing of a client. A client sends no heartbeats, so a failure timeout by itself is only the
 * least that it accepts, and implies nothing about the heartbeat interval.
 * @throws ConfigError like `timingOf`
 */
export function clientTimingOf (given: GivenTiming): Timing {
  if (given.heartbeatMs !== undefined || given.failureTimeoutMs === undefined) {
    return timingOf(given)
  }
  const usualMs = DEFAULT_HEARTBEAT_MS * HEARTBEATS_UNTIL_DOWN
  return timingOf({ ...given, failureTimeoutMs: Math.max(given.failureTimeoutMs, usualMs) })
}

/**
 * The fastest pace that a client accepts from its cluster. A value is 0 if the client does not set
 * it.
 */
export function minimumPace ({ heartbeatMs = 0, failureTimeoutMs }: GivenTiming): Pace {
  return { heartbeatMs, failureTimeoutMs: failureTimeoutMs ?? heartbeatMs * HEARTBEATS_UNTIL_DOWN }
}

/** Clamps a pace received from another node to the ranges of a configuration. */
export function boundedPace (received: Pace): Pace {
  const clamp = (value: number, [min, max]: readonly [number, number]) =>
    Math.min(max, Math.max(min, value))
  const heartbeatMs = clamp(received.heartbeatMs, RANGES.heartbeatMs)
  const least = heartbeatMs * MIN_HEARTBEATS_UNTIL_DOWN
  return {
    heartbeatMs,
    failureTimeoutMs: Math.max(least, clamp(received.failureTimeoutMs, RANGES.failureTimeoutMs))
  }
}

/** Takes the larger of each of the two values. */
export function slowerPace (a: Pace, b: Pace): Pace {
  return {
    heartbeatMs: Math.max(a.heartbeatMs, b.heartbeatMs),
    failureTimeoutMs: Math.max(a.failureTimeoutMs, b.failureTimeoutMs)
  }
}

/**
 * How long an extra heartbeat waits for further changes before it is sent. A connecting client
 * waits for such a heartbeat.
 */
export function heartbeatSoonMs ({ heartbeatMs }: Pick<Timing, 'heartbeatMs'>): number {
  return Math.min(heartbeatMs / 10, MAX_HEARTBEAT_SOON_MS)
}

/**
 * After answering a hello, a node collects further ones for this long and answers them together.
 */
export function helloLingerMs ({ heartbeatMs }: Pick<Timing, 'heartbeatMs'>): number {
  return Math.min(heartbeatMs / 2, MAX_HELLO_LINGER_MS)
}

/**
 * A node that is silent for longer no longer counts as recently seen, though it may not count as
 * down yet.
 */
export function recentlySeenMs ({ heartbeatMs }: Pace): number {
  return heartbeatMs * 2
}

/**
 * The least time for which partial heartbeats repeat a change. A listener that misses all of them
 * has declared the node down by then: at the latest one sweep and one heartbeat after the failure
 * timeout.
 */
export function changeSpanMs ({ heartbeatMs, failureTimeoutMs }: Pace): number {
  return failureTimeoutMs + heartbeatMs * 2
}

/** How often a node sends a full heartbeat without being asked. */
export function fullHeartbeatEveryMs ({ heartbeatMs }: Pick<Timing, 'heartbeatMs'>): number {
  return heartbeatMs * intervals.wholeEveryBeats
}

/**
 * How often the view is checked for silent members. A silence is thus noticed up to one heartbeat
 * late.
 */
export function sweepIntervalMs ({ heartbeatMs }: Pace): number {
  return heartbeatMs
}

/**
 * The heartbeat interval of a consumer group member. It is shorter while the member waits for
 * slices.
 */
export function memberHeartbeatMs ({ heartbeatMs }: Pace, isStable: boolean): number {
  return heartbeatMs / (isStable ? 2 : 10)
}

/**
 * How long a member waits for its coordinator, and how long the next coordinator then waits for the
 * other members. The sum is the time within which a member that died with its coordinator must be
 * replaced.
 */
export function coordinatorTimeoutMs ({ failureTimeoutMs }: Pace): number {
  return failureTimeoutMs / 2
}

/**
 * How long a joining node listens. It is longer than configured if the cluster's pace is slower.
 */
export function joinWaitMs (timing: Timing, { heartbeatMs }: Pace): number {
  return heartbeatMs <= timing.heartbeatMs
    ? timing.joinWaitMs
    : Math.max(timing.joinWaitMs, heartbeatMs * HEARTBEATS_TO_JOIN)
}

/**
 * How long to wait for the other replicas after the network returns. By then each has reconnected
 * and sent a heartbeat, or is down.
 */
export function resyncMs ({ settleMs }: Pick<Timing, 'settleMs'>, { heartbeatMs }: Pace): number {
  return Math.max(MIN_JOIN_WAIT_MS, heartbeatMs * HEARTBEATS_TO_JOIN, settleMs)
}

/**
 * How long a placement group waits for a replica that has stopped fetching this node's recovered
 * state. By then the replica has been asked repeatedly, and has had twice its backoff after a
 * refusal.
 */
export function recoveryTimeoutMs ({ heartbeatMs }: Pace): number {
  return Math.max(heartbeatMs * HEARTBEATS_TO_FETCH, intervals.refusedRestMs * 2)
}

/**
 * After this much silence a node is no longer preferred for being near (SPEC R41). That is two
 * missed heartbeats, or more if a long failure timeout suggests that they are often late.
 */
export function lateHeartbeatMs ({ heartbeatMs, failureTimeoutMs }: Pace): number {
  return Math.max(heartbeatMs * 2, failureTimeoutMs / 2)
}

/** How long to wait for a gap to close by itself. A reordered batch is about one flush late. */
export function gapTimeoutMs ({ flushIntervalMs }: Pick<Timing, 'flushIntervalMs'>): number {
  return flushIntervalMs * 4
}

/** The linger time after a batch of `count` items was sent (engine/async/timers.ts). */
export function lingerMs (intervalMs: number, count: number): number {
  const { fewGathered, manyGathered, maxPauseCutMs } = intervals
  const share = Math.min(1, Math.max(fewGathered, count) / manyGathered)
  return intervalMs - Math.min(intervalMs, maxPauseCutMs) * (1 - share)
}

/**
 * The part of a timeout that is reserved for the reply to travel back. The replicas get the
 * remainder.
 */
export function answerReserveMs (waitMs: number): number {
  return Math.min(intervals.maxAnswerReserveMs, waitMs / 4)
}

/**
 * The timeout for one attempt if several nodes could answer. The remaining time is shared equally,
 * so that a silent node leaves enough for the others. The timeout doubles each time the node fails
 * to answer, so a lost message costs little and a slow reply eventually arrives.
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
export function regionHeartbeatMs ({ heartbeatMs }: Pick<Timing, 'heartbeatMs'>): number {
  return 2 * heartbeatMs
}

/**
 * The longest wait for a reply from another region. By default it is enough for 256 KiB at 25
 * kbit/s.
 */
export function regionAnswerMs ({ requestTimeoutMs }: Pick<Timing, 'requestTimeoutMs'>): number {
  return 30 * requestTimeoutMs
}

/**
 * The pause after a flush. It bounds the share of time spent flushing, and its cap bounds the
 * latency.
 */
export function flushPauseMs (tookMs: number): number {
  return Math.min(intervals.maxFlushRestMs, tookMs * intervals.flushRestFactor)
}

/**
 * The extra pause of a split whose timer fired `lateMs` late. A late timer means a busy event loop,
 * where each step would add to the writers' backlog. Even on an idle loop, a timer is up to a
 * millisecond late.
 */
export function splitYieldMs (lateMs: number): number {
  return Math.min(intervals.maxSplitYieldMs, Math.max(0, lateMs - 1) * intervals.splitYieldFactor)
}

/** How long another node may take to publish a write that it has accepted. */
export function flushedMs ({ flushIntervalMs }: Pick<Timing, 'flushIntervalMs'>): number {
  return flushIntervalMs + intervals.maxFlushRestMs
}

/**
 * How long roster changes are batched before they are saved. The event loop waits for the disk, so
 * a slow disk is written less often.
 */
export function rosterSaveMs (lastTookMs: number): number {
  const { minRosterSaveMs, maxRosterSaveMs, rosterRestFactor } = intervals
  return Math.min(maxRosterSaveMs, minRosterSaveMs + lastTookMs * rosterRestFactor)
}

/**
 * How often a consumer checks for lost hints. Two consecutive checks must see different heartbeats,
 * or every change would look like a lost hint. They must also both finish within five heartbeats
 * (SPEC C6).
 */
export function hintCheckIntervalMs ({ heartbeatMs }: Pace): number {
  return heartbeatMs * 2
}

/**
 * How long a cursor may be ahead of every replica before its shard is read again from the start. It
 * is longer than a node with the missing entries may be away without counting as down.
 */
export function behindTimeoutMs ({ failureTimeoutMs }: Pace): number {
  return failureTimeoutMs * 3
}

/**
 * How long a consumer that stops when idle waits while no replica can answer. By then a dead
 * replica has been noticed, and another has taken over.
 */
export function stalledTimeoutMs ({ failureTimeoutMs }: Pace): number {
  return failureTimeoutMs * 2
}

/**
 * How long `consume --until-idle` waits through an outage, which is enough for a node to restart.
 * It is longer than behindTimeoutMs, which restarts with each consumer.
 */
export function outageTimeoutMs ({ failureTimeoutMs }: Pace): number {
  return Math.max(10_000, failureTimeoutMs * 10)
}

/**
 * How long to wait for a heartbeat from a node that another node mentioned, before it counts as
 * down.
 */
export function namedNodeTimeoutMs ({ failureTimeoutMs }: Pace): number {
  return failureTimeoutMs
}

/**
 * The timeout of a write in `ingest`: enough to notice that a node died and to find the next one.
 */
export function ingestTimeoutMs ({ failureTimeoutMs }: Pace): number {
  return Math.max(20_000, failureTimeoutMs * 3)
}

/** How long `consume --until-idle` tries to commit while no replica answers. */
export function commitTimeoutMs ({ failureTimeoutMs }: Pace): number {
  return Math.max(10_000, failureTimeoutMs * 3)
}

/**
 * How long a shard counts as blocked after it last refused an unreadable entry. Peers are asked for
 * that entry once per newerReleaseToldMs, and one of them may be late.
 */
export function blockedMemoryMs (): number {
  return intervals.newerReleaseToldMs * 2
}

/** The last-used time of a consumer group is renewed once it is this old. */
export function groupRenewalMs (timing: Timing): number {
  return Math.min(timing.consumerGroupIdleMs, timing.consumerGroupAbandonedMs) / 8
}

/** How often nodes check for idle consumer groups. */
export function groupSweepMs (timing: Timing): number {
  return Math.min(groupRenewalMs(timing), intervals.maxAliveMs * 2)
}

/** How often a consumer reports that it is running: twice per check for idle groups. */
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
  /** The time between two requests of `purge`. Each lets a node retry its waiting shards. */
  purgePollMs: 500,
  /**
   * How long the removal of a set element also cancels retried adds with the same id. It equals the
   * default tombstoneMinAgeMs, because a longer time would cost every change of the set. This value
   * decides what a set contains, so it is part of the data format: releases with another value
   * would show other elements, and no repair would find the difference.
   */
  removalMemoryMs: 600_000,
  /**
   * Such a removal is kept this much longer than it applies, to allow for clock skew. An add with
   * an id that is older than this is restamped when it reaches a replica, because its removal may
   * be gone. So this is part of the data format too.
   */
  removalMarginMs: 60_000,
  /**
   * The greatest age of such an add after it is restamped. It is well below removalMarginMs, so
   * that the add is not too old again when it reaches its replica.
   */
  maxAgeAnewMs: 30_000,
  /**
   * How far the cluster time may go back. A field that expires within this time may already have
   * expired once, in which case its tombstone is that old.
   */
  clockMarginMs: 60_000,
  /**
   * How often the command that runs a node reports what the node is waiting for, until it is ready.
   */
  readyReportMs: 5000,
  /**
   * Signals within this time count as one, because npm forwards Ctrl-C to a command that has
   * already received it from the terminal.
   */
  sameSignalMs: 1000,
  /**
   * How long the calls of a process go to the replica that took its last write to a record. By then
   * that replica has published the write (one flush interval plus the pause after a flush), and the
   * others have merged it.
   */
  followMs: MAX_FLUSH_INTERVAL_MS + MAX_FLUSH_PAUSE_MS + MERGED_WITHIN_MS,
  /**
   * If a node has been back for longer than this, its next absence counts as a new one and not as a
   * crash loop.
   */
  backForGoodMs: 30_000,
  /**
   * How often a node checks whether others have taken over a placement group that it is handing
   * over, both while it runs and when it leaves.
   */
  drainLookMs: 50,
  /** The pause between two steps of a split, which take a few milliseconds each. */
  splitRestMs: 4,
  /** A split pauses this many times as long as other work has delayed its timer. */
  splitYieldFactor: 16,
  /** The cap on that pause, so that a split finishes even on a node that is never idle. */
  maxSplitYieldMs: 100,
  /**
   * If a live delta has waited this long for its child shard, the shard is materialized at once.
   * Gets do not see the delta until then.
   */
  maxDeltaWaitForHeirMs: DEFAULT_HEARTBEAT_MS,
  /** The least time that roster changes are batched before they are saved (rosterSaveMs). */
  minRosterSaveMs: 100,
  /**
   * The most time that they are batched. A node that crashes meanwhile restarts with the previous
   * roster.
   */
  maxRosterSaveMs: 3000,
  /** A save of the roster is delayed by this many times the duration of the last one. */
  rosterRestFactor: 10,
  /** The pause before a peer is asked again whether it has saved this node in its roster. */
  rememberedRetryMs: 100,
  /**
   * Consecutive heartbeats with the same difference between two replicas before it is repaired.
   * Under load, replicas differ in most heartbeats because deltas are in flight, but not by the
   * same difference twice.
   */
  stillBeats: 2,
  /**
   * Consecutive heartbeats with any difference before it is repaired: 10 s at the default interval.
   */
  movingBeats: 20,
  /**
   * For this many heartbeats (10 s by default), the repair from one peer waits for that from
   * another. After that both may send the same data, but a slow peer no longer delays what only the
   * other one has.
   */
  turnBeats: 20,
  /**
   * A consumer that left a near replica because it could not answer tries it again after this long.
   * Each try may cost a request timeout.
   */
  nearAgainMs: 30_000,
  /** A message with this many items is followed by a linger of the whole interval (lingerMs). */
  manyGathered: 128,
  /** Fewer items count as this many, so that an interval has at most 16 messages. */
  fewGathered: 8,
  /**
   * The most by which a small batch shortens the linger, since a long interval was set in order to
   * save messages.
   */
  maxPauseCutMs: 10,
  /** The pause after a flush is this many times as long as the flush took. */
  flushRestFactor: 10,
  /** The cap on that pause (flushPauseMs). */
  maxFlushRestMs: MAX_FLUSH_PAUSE_MS,
  /**
   * The length of a time slice: how long work may run before timers and messages get to run
   * (time-slices.ts). One turn of the event loop may hold several such budgets plus a chunk of 20
   * ms, and must end within 50 ms even on a slow machine. Yielding costs only a few microseconds.
   */
  turnBudgetMs: 5,
  /**
   * Writers may keep a program's `flush` from finishing. After this long, it does the remainder at
   * once.
   */
  maxSpreadFlushMs: 2000,
  /**
   * A turn of the event loop that takes longer was prolonged by work without a budget: messages, or
   * the program.
   */
  longTurnMs: 50,
  /**
   * The most extra time that commits and repairs get after such a turn: a fifth of the default
   * heartbeat interval.
   */
  maxTurnCreditMs: 100,
  /**
   * How often expired fields are unset, so that consumers see the change. Reads omit them on time
   * regardless.
   */
  expirySweepMs: 1000,
  /** The pause within a long sweep, so that the node does other things most of the time. */
  expiryRestMs: 12,
  /** How soon changed shards are measured, and those over the budget are spilled. */
  spillSoonMs: 10,
  /**
   * How often a node checks for idle shards, and for delta logs that a restart would have to read.
   */
  residencySweepMs: 1000,
  /** How long a newly loaded shard is safe from eviction by a hotter one. */
  minResidenceMs: 1000,
  /** The half-life of a shard's use count. It is shorter if there are many uses. */
  heatHalfLifeMs: 30_000,
  /** How often the hot set is saved, if it has changed. */
  hotSetSaveMs: 2000,
  /**
   * How long a request or delta waits for a cold shard. It equals replyWaitMs, so that the request
   * still gets a reply.
   */
  coldWaitMs: 2000,
  /** How long the records for the next pages of a scan are kept for their reader. */
  keyWindowMs: 30_000,
  /** After this long, a reply reads no further cold shard. */
  coldReplyMs: 100,
  /**
   * The delay before the first check for ended incarnations. It doubles each time, up to
   * collectIntervalMs.
   */
  firstLivesLookMs: 1000,
  /**
   * Changes are offered to other regions this long after the first one. A longer time makes larger
   * batches.
   */
  regionBatchMs: 50,
  /**
   * The longest that purging waits for a transfer between regions: six times the default
   * tombstoneMinAgeMs.
   */
  maxSparedMs: 3_600_000,
  /**
   * The cap on the heartbeat interval that an offer states for its sender. An offer is valid for
   * three such intervals.
   */
  maxRegionBeatMs: 120_000,
  /** The shortest pause with which writer compactions keep to limits.maxTakeoverBytesPerMs. */
  takeoverRestMs: 50,
  /**
   * A process scrubs its first shard within this time. Processes may be short-lived, but startup is
   * busy.
   */
  firstScrubMs: 600_000,
  /** The shortest pause of a scrub, also used while it waits for a delta or a compaction. */
  scrubRestMs: 10,
  /**
   * A replica that has not computed a shard's checksums in this time gets no vote. It is enough for
   * 10 GB at the scrub's speed.
   */
  scrubPassMs: 600_000,
  /**
   * How often a shard reports again that it cannot read what a newer release wrote. A peer is asked
   * for such a shard as often, because the entry may have been superseded meanwhile.
   */
  newerReleaseToldMs: 60_000,
  /**
   * How often a placement group is compared with a peer if one of its shards refuses that peer's
   * data, because of a newer release or for another reason. The comparison serves its other shards,
   * whose deltas are merged as they arrive and whose gaps are repaired at once. A shard that
   * refuses for another reason is also fetched this often, and each time costs its whole diff.
   */
  refusedRestMs: 10_000,
  /**
   * How long a large reply may wait for earlier ones to be sent. It is below the default
   * requestTimeoutMs, so that its first part arrives in time. A request waits no longer in the
   * queue either.
   */
  replyWaitMs: 2000,
  /**
   * How long the blocks of an interrupted transfer are kept. A silent connection is replaced within
   * 15 s, and the next exchange follows within seconds.
   */
  brokenTransferMs: 60_000,
  /**
   * The target time for a repair reply to cross its link. Heartbeats and live deltas wait behind
   * it, so it is one default heartbeat interval of the six in the failure timeout.
   */
  answerOnLinkMs: 500,
  /**
   * How often a request that waits for the repair rate limit is checked, since it may have become
   * urgent.
   */
  rateLookMs: 100,
  /**
   * A diff that would take longer under the repair rate limit is fetched after the other placement
   * groups.
   */
  promptDiffMs: 2000,
  /** The speed of a link is measured again after it has been idle for this long. */
  linkMemoryMs: 30_000,
  /**
   * Writes that have been sent and in flight for this long stop counting toward maxWriteBytesAhead.
   * The replica has them by then, and is waiting for its peers.
   */
  sendRoomMs: 500,
  /**
   * Within this time, a node reports at most timingToldTimes times whether the nodes agree on their
   * timing. A rolling change is thus reported at once, and a node in a restart loop does not fill
   * the log. Skew of the node's own clock is reported once in this time.
   */
  timingToldMs: 60_000,
  timingToldTimes: 4,
  /**
   * A wall clock that differs from those of the nodes by more than this is reported. A late
   * heartbeat causes a smaller apparent skew, and a clock that is off by this much still timestamps
   * its writes within limits.maxFutureMs.
   */
  clockDiffersMs: 10_000,
  /**
   * The clock counts as correct again below this skew, so that one near the threshold is not
   * reported repeatedly.
   */
  clockAgreesMs: 5000,
  /** The furthest that `latest` reaches back, for writers that receive the cluster time late. */
  slowestLinkMs: 1000,
  /**
   * A node's clock is estimated from the fastest of its last 4 heartbeats, because a late heartbeat
   * makes a clock look slow. A clock that was set back is noticed after as many heartbeats.
   */
  clockBeats: 4,
  /**
   * Before it declares a silent node down, a process probes the network. If the process stalls
   * during the probe it probes again, up to this many times in all, since even a process that
   * always stalls has to notice a dead node.
   */
  hearingTries: 4,
  /** Heartbeats that have been queued for a whole interval are processed this many at a time. */
  overdueBeatsAtOnce: 8,
  /**
   * At least one in this many heartbeats is full: one in 10 s by default. That serves a listener
   * whose hellos are lost.
   */
  wholeEveryBeats: 20,
  /**
   * How long the clock of a departed node still counts: longer than a restart or a typical network
   * outage.
   */
  silentClockMs: 600_000,
  /**
   * A node gives up its name after this many heartbeats from a newer process with the same name. A
   * single one may have been delayed in the network while its process ended.
   */
  beatsToGiveWay: 2,
  /**
   * A shorter jump of the wall clock, or suspension of the machine, cannot be distinguished from
   * the rounding of the clocks.
   */
  clockStepMs: 100,
  /**
   * A shorter timer proves nothing about a clock that the program supplied, which may tick in
   * larger steps.
   */
  tellingTimerMs: 20,
  /**
   * The default timeout of a write is the failure timeout plus this. A closing node waits as long
   * for its writes.
   */
  writeTimeoutMs: 5000,
  /**
   * How long the queued writes of a key keep going to the replica that took the earlier ones, after
   * another replica has become preferred. It applies only to write concerns that do not wait for
   * all replicas.
   */
  maxFollowWritesMs: 200,
  /**
   * The longest that writes linger behind unanswered batches, which may be waiting for other
   * reasons.
   */
  maxWriteGatherMs: 10,
  /**
   * Writers slow down if their batches queue at a replica for longer. Far below any timeout, and
   * long enough for a node to stay busy while they do.
   */
  writeQueueTargetMs: 150,
  /**
   * The timeout that a replica gets for a write is rounded to this step, so that writes with
   * similar timeouts share a batch. It is finer than any caller's timeout, and coarser than
   * maxWriteGatherMs.
   */
  writeWaitStepMs: 50,
  /**
   * The most of a write's timeout that is reserved for the replica's reply: one turn of a busy
   * event loop.
   */
  maxAnswerReserveMs: 100,
  /**
   * The longest timeout that a caller may set. It is the usual maximum of a configured interval.
   */
  maxCallTimeoutMs: HOUR_MS,
  /**
   * The first backoff before a write is retried on another replica. It doubles each time.
   */
  minWriteRetryMs: 10,
  /**
   * The cap on that backoff. Retries continue until the write times out, since a server takes
   * seconds to restart.
   */
  maxWriteRetryMs: 500,
  /**
   * How long a batch of writes, or a request for a few missing deltas, goes unanswered before the
   * first reminder. Replies are normally faster. The delay doubles each time.
   * Receivers that owe a confirmation are reminded on the same schedule.
   */
  minReminderMs: 500,
  /** The cap on that delay, which is what a lost message costs a write with a long timeout. */
  maxReminderMs: 2000,
  /**
   * How long after its timeout a writer may still be waiting for the outcome of a batch. The reply
   * or the next reminder may be delayed while connections break and recover.
   */
  lateReminderMs: 30_000,
  /**
   * The first backoff after no replica of a placement group could answer. It doubles each time.
   */
  minReadRetryMs: 10,
  /**
   * The cap on that backoff, which is how long a waiting reader may take to notice a ready replica.
   */
  maxReadRetryMs: 500,
  /**
   * The longest gap between two records that a consumer's rate may imply: 0.001 records per second.
   * A lower rate is a mistake of units, and would look like a hung consumer.
   */
  maxRecordGapMs: 1_000_000,
  /**
   * A rate-limited consumer accumulates this much time's worth of records and reads them in two
   * portions, so that a high rate does not cause one request per record.
   */
  rateBurstMs: 100,
  /**
   * The backoff of a consumer if no replica could answer or continue its cursor, and between two
   * attempts to find the committed cursors of its group.
   */
  consumerRetryMs: 20,
  /** How long the shards of a static member wait for it: a pod is started again by then. */
  memberAwayMs: 30_000,
  maxMemberAwayMs: 3_600_000,
  /** How long a poll of the public API waits for changes, by default and at most. */
  apiWaitMs: 1000,
  maxApiWaitMs: 60_000,
  /** The shortest lease of a member that uses the public API. A round trip must fit into it. */
  minApiLeaseMs: 100,
  /** The time that a node of the public API gives a commit. It covers the failure of a replica. */
  apiCommitMs: 5000,
  /** How much longer than the call itself a node waits for the node that it forwarded it to. */
  apiForwardMs: 2000,
  /** How long `millpond serve` waits for a reply, beyond the time that the request names. */
  httpCallMs: 15_000,
  /** Change notifications of the public API are collected for this long. */
  apiNotifyMs: 50,
  /** How often a quiet stream of server-sent events gets a comment, so that proxies keep it. */
  eventStreamPingMs: 15_000,
  /** How long a live member may go on working on a shard that is to move, by default. */
  handOverMs: 300_000,
  /** How often a consumer whose filter matches nothing gets an empty batch to commit. */
  emptyBatchMs: 1000,
  /** The most for `minIntervalMs`. Commits, and with them purges, can be this far behind. */
  maxKeyIntervalMs: 3_600_000,
  /** The least time between two scans of the changes that wait for `minIntervalMs`. */
  heldReleaseMs: 10,
  /**
   * Members of a new group that start within this time of each other share the earliest start time.
   */
  sharedBeginningMs: 30_000,
  /**
   * The default for the longest time between two checkpoint barriers of a Source. That much is
   * redelivered after a kill.
   */
  markEveryMs: 1000,
  /** The longest time for which a bridge holds a record back, or an acknowledgment. */
  bridgeMarkMs: 250,
  /** After this long, Kafka or JetStream gives the messages of a silent bridge to another one. */
  bridgeRedeliveryMs: 20_000,
  /** How long a bridge waits for a connection to PostgreSQL, or for an answer of JetStream. */
  bridgeRequestMs: 10_000,
  /**
   * The default time that a Source waits for the commit of a checkpoint barrier. Slow targets need
   * minutes.
   */
  markTimeoutMs: 600_000,
  /** The first delay before a connector tries again. It doubles. */
  connectorBackoffMs: 100,
  /** The time that a database sink aims at for one transaction, by default. */
  transactionMs: 1000,
  /** PostgreSQL ends the transaction of a database sink that has sent nothing for this long. */
  idleTransactionMs: 30_000,
  /**
   * If a sink's event is further in the future, the event itself is wrong. No clock skew or time
   * zone explains it.
   */
  farAheadMs: 86_400_000,
  /** If the rows of a CSV wait this long for their type sample, the user gets an explanation. */
  csvSampleMs: 3000,
  /** A database change that is this much later than another one cannot precede it in the log. */
  changeTimeMarginMs: 60_000,
  /** By default, a shard without a record for this long does not hold back the watermark. */
  shardQuietMs: 5000,
  /**
   * The default timeout of a request, or of one attempt of an AsyncMap. A failover fits within it.
   */
  lookupTimeoutMs: 10_000,
  /** An unanswered request is written again after this long, and then at growing intervals. */
  requestAgainMs: 1000,
  /** The default time that an answer is kept for a repeated request. */
  answerMemoryMs: 600_000,
  /**
   * The time between two measurements of consumer group lag. Each walks through the whole backlog.
   */
  monitorMs: 10_000,
  /** How long the replay of a dead letter waits for its member, and then again for its record. */
  replayMs: 30_000,
  /** The pause between two attempts of a member to read the record of a replay. */
  replayRetryMs: 250,
  /** How long a dashboard waits for the outcome of a replay. The default retries take 1.5 s. */
  dashboardReplayWaitMs: 5000,
  /**
   * How long the status lists a node that has left. It is listed longer while a cache lacks nodes.
   */
  departedNodeMs: 3_600_000,
  /**
   * How long a node keeps counting writes by shard and key after the last request for its heat map.
   */
  heatIdleMs: 30_000,
  /**
   * The time between two points of a dashboard's fine history, and between two samples of its
   * shards.
   */
  dashboardTickMs: 1000,
  /** The time between two points of its coarse history. */
  dashboardMinuteMs: 60_000,
  /** The least pause between two requests of a dashboard for a status, the heat or the lag. */
  dashboardPollMs: 2000,
  /** The oldest count of records that a dashboard accepts, from a node with millions of them. */
  dashboardMaxCountAgeMs: 120_000,
  /** A dashboard drops a result that no viewer has asked for in this time. */
  dashboardIdleMs: 10_000,
  /** A dashboard attributes failures within this time after an incident to that incident. */
  dashboardSettleMs: 10_000,
  /** A read of records by a dashboard ends after this time. */
  dashboardCallMs: 10_000,
  /**
   * How long a dashboard follows a record before the page has to ask again, since the viewer may be
   * gone.
   */
  dashboardStreamMs: 300_000,
  /** How long a dashboard shows a failure after its last event. */
  dashboardRecentMs: 60_000,
  /** How long it shows a loss, damage or a conflict. The alert rules use the same time. */
  dashboardLastingMs: 3_600_000,
  /** How long a scrape waits for file sizes. Prometheus allows 10 s for the whole scrape. */
  storeSizesTimeoutMs: 2000,
  /** The greatest age of a record in a near cache, in case no change reaches the process. */
  nearAgeMs: 60_000,
  /** The cap on the backoff of a key whose handler throws. Its group commits nothing meanwhile. */
  maxHandlerBackoffMs: 30_000,
  /**
   * The cap on a consumer's backoff if a process has thousands of them, which would otherwise retry
   * constantly.
   */
  maxConsumerRetryMs: 2000,
  /** A consumer gives its poll slot to others once a replica has not answered for this long. */
  askingSlotMs: 100,
  /** A node answers limits.maxAskingConsumers small polls in about this time. */
  nearTripMs: 4,
  /**
   * A page with less time than this does not wait for the keys to be sorted, since one turn of the
   * event loop may take as long.
   */
  minOrderWaitMs: 100,
  /**
   * A prefetched page is discarded after this long, so that a slow program gets current records.
   */
  prefetchedMs: 50,
  /** A consumer reports at least this often that it is running (groupAliveMs). */
  maxAliveMs: HOUR_MS / 2,
  /**
   * How often it checks whether that report is due. Nodes may want it sooner, or may not have
   * answered.
   */
  aliveLookMs: 10_000,
  /** The default timeout for one batch of an import. It allows for a node to die. */
  importTimeoutMs: 30_000,
  /** How often events that may occur thousands of times a second are reported. */
  tallyMs: 1000,
  /**
   * The first backoff before a failed commit is retried. It doubles with every failure, so that a
   * full disk is not hammered.
   */
  minStoreRetryMs: 100,
  /**
   * The cap on that backoff, which is how long it may take to notice freed space. It is also the
   * longest that a repair exchange, or a writer that outruns the store, waits for a commit.
   */
  maxStoreRetryMs: 5000,
  /**
   * How long opening a store waits for another process to release the file. Its thread is blocked
   * meanwhile.
   */
  storeLockWaitMs: 250,
  /**
   * The longest that a read or the end of the process waits for the thread of the stores. A disk
   * that works answers sooner, and a thread that has died never does.
   */
  storeAnswerWaitMs: 60_000,
  /**
   * If a commit to SQLite takes longer, the event loop is blocked until it finishes, so that other
   * nodes declare this one down. They do so this much later than for a stopped process. A disk that
   * is merely slow must stay below this time, or its node would leave and rejoin with each commit.
   */
  storeStallMs: 10_000,
  /**
   * A commit or setting that waits longer for SQLite is reported. Healthy ones take a few
   * milliseconds.
   */
  storeSlowMs: 1000,
  /**
   * The default time that a client waits to find the cluster's nodes. Nodes answer a hello within
   * MAX_HELLO_LINGER_MS plus MAX_HEARTBEAT_SOON_MS. The remainder allows for busy processes, and
   * for nodes that start at the same time.
   */
  connectTimeoutMs: 3000,
  /** How long the first connection to NATS may take, over all servers. */
  natsConnectTimeoutMs: 3000,
  /**
   * How long a server initially has to send its greeting. An attempt at another server must still
   * fit into natsConnectTimeoutMs.
   */
  natsDialTimeoutMs: 2000,
  /** The pause between two connection attempts to the same server. */
  natsReconnectWaitMs: 250,
  /**
   * The most random jitter added to that pause, so that clients do not all hit a restarted server
   * at once.
   */
  natsReconnectJitterMs: 750,
  /** How often a NATS server is pinged; after two without an answer the connection is dead. */
  natsPingIntervalMs: 5000,
  /**
   * How long an in-process network that reorders holds a message back at most: long enough for
   * another to overtake it, too short for it to look lost.
   */
  maxHoldBackMs: 10,
  /**
   * The pause before a subscription that a NATS server refused is retried. Each attempt adds a line
   * to the server's log, and a node has a dozen subscriptions.
   */
  natsRefusedRetryMs: 5000,
  /** How long closing waits for published messages to reach the server. */
  natsCloseTimeoutMs: 2000,
  /**
   * How long a custom transport may take to close before closing fails with an error that names it.
   * It is longer than NATS takes, since such a transport may also wait for its last messages.
   */
  adapterCloseTimeoutMs: 5000,
  /**
   * How long a closing node waits for a store to write what is left and close, before closing fails
   * with an error that names the store. It is longer than a full buffer takes on a slow disk, and
   * shorter than the 30 s that supervisors commonly allow.
   */
  storeCloseTimeoutMs: 12_000,
  /**
   * The timeout of each cleanup step after opening has failed. The caller is waiting for the error.
   */
  undoTimeoutMs: 2000,
  /** How often `consume --until-idle` checks for signs of an outage (outageTimeoutMs). */
  outageLookMs: 250,
  /**
   * A link counts as having stalled if a reply takes this much longer than the next one. Less is
   * noise.
   */
  heldUpAnswerMs: 100,
  /** Pause between attempts of `consume` to commit (commitTimeoutMs). */
  commitRetryMs: 250,
  /** The default refresh interval of `top` and `status --watch`. */
  liveViewMs: 1000,
  /** How old their record counts may be. Each count walks all records of a node. */
  liveCountAgeMs: 5000,
  /** How often `consume` checks whether its reader has left, if its output is a socket. */
  readerCheckMs: 1000,
  /** How long `consume` waits for its reader to take a batch after it was asked to stop. */
  slowReaderMs: 2000,
  /** How often `dump` checks whether a node's heartbeat has arrived (namedNodeTimeoutMs). */
  namedNodePollMs: 10,
  /** The demo's nodes are alone on their network: there is hardly anything to listen for. */
  demoJoinWaitMs: 50,
  /** How often the demo checks whether its nodes are ready, or have settled. */
  demoPollMs: 5,
  /**
   * How long the demo lets replicas and consumers settle, in addition to the time that its slow
   * consumer needs.
   */
  demoSettleMs: 20_000
})
