/**
 * The intervals that users can set, and those that several modules share. Any other interval is a
 * constant beside its code.
 *
 *   Timing      the configurable settings. Those that are not set follow from heartbeatMs
 *   Pace        the heartbeat interval and failure timeout of the whole cluster, learned from
 *               its heartbeats (replication/membership/failure-detector.ts, SPEC R13)
 *   functions   intervals derived from these two. Call them at each use: the pace can change
 *   intervals   fixed intervals that several modules share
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
  return heartbeatMs * intervals.heartbeatsPerFull
}

/**
 * How often the view is checked for silent members. A silence is thus noticed up to one heartbeat
 * late.
 */
export function sweepIntervalMs ({ heartbeatMs }: Pace): number {
  return heartbeatMs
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
  return Math.max(heartbeatMs * HEARTBEATS_TO_FETCH, intervals.refusedRetryMs * 2)
}

/** How long to wait for a gap to close by itself. A reordered batch is about one flush late. */
export function gapTimeoutMs ({ flushIntervalMs }: Pick<Timing, 'flushIntervalMs'>): number {
  return flushIntervalMs * 4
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

/** How long another node may take to publish a write that it has accepted. */
export function flushedMs ({ flushIntervalMs }: Pick<Timing, 'flushIntervalMs'>): number {
  return flushIntervalMs + intervals.maxFlushPauseMs
}

/**
 * How often a consumer checks for lost hints. Two consecutive checks must see different heartbeats,
 * or every change would look like a lost hint. They must also both finish within five heartbeats
 * (SPEC C6).
 */
export function hintCheckIntervalMs ({ heartbeatMs }: Pace): number {
  return heartbeatMs * 2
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

/** Fixed intervals, and counts of heartbeats, that several modules share. */
export const intervals = Object.freeze({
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
   * How long the calls of a process go to the replica that took its last write to a record. By then
   * that replica has published the write (one flush interval plus the pause after a flush), and the
   * others have merged it.
   */
  followMs: MAX_FLUSH_INTERVAL_MS + MAX_FLUSH_PAUSE_MS + MERGED_WITHIN_MS,
  /**
   * How often a node checks whether others have taken over a placement group that it is handing
   * over, both while it runs and when it leaves.
   */
  drainCheckMs: 50,
  /** The pause between two steps of a split, which take a few milliseconds each. */
  splitPauseMs: 4,
  /**
   * If a live delta has waited this long for its child shard, the shard is materialized at once.
   * Gets do not see the delta until then.
   */
  maxDeltaWaitForChildMs: DEFAULT_HEARTBEAT_MS,
  /** The longest pause after a flush. */
  maxFlushPauseMs: MAX_FLUSH_PAUSE_MS,
  /**
   * How long a request or delta waits for a cold shard. It equals REPLY_WAIT_MS, so that the
   * request still gets a reply.
   */
  coldWaitMs: 2000,
  /**
   * Changes are offered to other regions this long after the first one. A longer time makes larger
   * batches.
   */
  regionBatchMs: 50,
  /**
   * How often a shard reports again that it cannot read what a newer release wrote. A peer is asked
   * for such a shard as often, because the entry may have been superseded meanwhile.
   */
  newerReleaseReportMs: 60_000,
  /**
   * How often a placement group is compared with a peer if one of its shards refuses that peer's
   * data, because of a newer release or for another reason. The comparison serves its other shards,
   * whose deltas are merged as they arrive and whose gaps are repaired at once. A shard that
   * refuses for another reason is also fetched this often, and each time costs its whole diff.
   */
  refusedRetryMs: 10_000,
  /**
   * The target time for a repair reply to cross its link. Heartbeats and live deltas wait behind
   * it, so it is one default heartbeat interval of the six in the failure timeout.
   */
  answerOnLinkMs: 500,
  /**
   * Within this time, a node reports at most MAX_TIMING_REPORTS times whether the nodes agree on
   * their timing. A rolling change is thus reported at once, and a node in a restart loop does not
   * fill the log. Skew of the node's own clock is reported once in this time.
   */
  timingReportMs: 60_000,
  /**
   * At least one in this many heartbeats is full: one in 10 s by default. That serves a listener
   * whose hellos are lost.
   */
  heartbeatsPerFull: 20,
  /**
   * Writers slow down if their batches queue at a replica for longer. Far below any timeout, and
   * long enough for a node to stay busy while they do.
   */
  writeQueueTargetMs: 150,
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
   * How long a batch of writes, or a request for a few missing deltas, goes unanswered before the
   * first reminder. Replies are normally faster. The delay doubles each time.
   * Receivers that owe a confirmation are reminded on the same schedule.
   */
  minReminderMs: 500,
  /**
   * The longest gap between two records that a consumer's rate may imply: 0.001 records per second.
   * A lower rate is a mistake of units, and would look like a hung consumer.
   */
  maxRecordGapMs: 1_000_000,
  /** How long the shards of a static member wait for it: a pod is started again by then. */
  memberAwayMs: 30_000,
  maxMemberAwayMs: 3_600_000,
  /** How long a live member may go on working on a shard that is to move, by default. */
  handOverMs: 300_000,
  /**
   * The default for the longest time between two checkpoint barriers of a Source. That much is
   * redelivered after a kill.
   */
  markEveryMs: 1000,
  /** After this long, Kafka or JetStream gives the messages of a silent bridge to another one. */
  bridgeRedeliveryMs: 20_000,
  /** How long a bridge waits for a connection to PostgreSQL, or for an answer of JetStream. */
  bridgeRequestMs: 10_000,
  /** The first delay before a connector tries again. It doubles. */
  connectorBackoffMs: 100,
  /**
   * The time between two measurements of consumer group lag. Each walks through the whole backlog.
   */
  monitorMs: 10_000,
  /** How long the replay of a dead letter waits for its member, and then again for its record. */
  replayMs: 30_000,
  /**
   * How long a node keeps counting writes by shard and key after the last request for its heat map.
   */
  heatIdleMs: 30_000,
  /**
   * The time between two points of a dashboard's fine history, and between two samples of its
   * shards.
   */
  dashboardTickMs: 1000,
  /** The least pause between two requests of a dashboard for a status, the heat or the lag. */
  dashboardPollMs: 2000,
  /** A dashboard drops a result that no viewer has asked for in this time. */
  dashboardIdleMs: 10_000,
  /** The cap on the backoff of a key whose handler throws. Its group commits nothing meanwhile. */
  maxHandlerBackoffMs: 30_000,
  /** A consumer reports at least this often that it is running (groupAliveMs). */
  maxAliveMs: HOUR_MS / 2,
  /** How often events that may occur thousands of times a second are reported. */
  tallyMs: 1000,
  /**
   * The longest backoff before a failed commit is retried, which is how long it may take to notice
   * freed space. It is also the longest that a repair exchange, or a writer that outruns the store,
   * waits for a commit.
   */
  maxStoreRetryMs: 5000,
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
   * The timeout of each cleanup step after opening has failed. The caller is waiting for the error.
   */
  undoTimeoutMs: 2000,
  /**
   * How old the record counts of `top` and `status --watch` may be. Each count walks all records of
   * a node.
   */
  liveCountAgeMs: 5000,
  /** The demo's nodes are alone on their network: there is hardly anything to listen for. */
  demoJoinWaitMs: 50
})
