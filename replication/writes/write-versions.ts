/**
 * Assigns versions and write times to the writes that this process makes to one cache, and restamps
 * those that a replica rejects as stale (SPEC T2).
 *
 * A write without an event time must get a version above that of its record, which may hold an
 * event from the future. Later writes to that record must stay above it too. If the clock of the
 * process jumped there, writes to all other records would get future versions as well, and would
 * win over newer events. So only that key runs ahead, until the clock catches up.
 *
 * Invariant: for each key, a new version or write time exceeds all that were issued or observed
 * before. The exception is values from a time when this clock alone was far ahead.
 */
import { detachedText } from '../../engine/base/bytes.js'
import { setNewest } from '../../engine/base/collections.js'
import { fingerprintOf } from '../../engine/base/hash.js'
import { VERSION_UNITS_PER_MS, type HybridClock } from '../../engine/base/hlc.js'
import { FutureVersionError, OvertakenError, ShadowedError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { dependsOnReplica, hasNoEventTime, isPut, type Write } from '../../engine/write/write.js'
import type { OutgoingWrite } from './outgoing-write.js'

/*
 * Lets an event with the time `new Date()` win over the write that this process made just before it
 * (SPEC T6).
 *
 * A Date has whole milliseconds, whereas a write without an event time has a version in
 * microseconds. That version may also come from cluster time if the local clock is slow, or follow
 * an entry with a future timestamp. In each case the write looks newer than an event that the
 * program created after it. Such an event is therefore raised to just above the write. The raise is
 * remembered, so that later events of the key stay in order with the raised one.
 *
 * Invariants:
 * - An event is raised only if, by the local clock, it happened between now and a write without an
 *   event time that this process made to its key.
 * - While a raise is remembered, a later event time never gets a lower version.
 */

/** A write without event time. */
interface RecentWrite {
  /** The start of the millisecond of its call, by the local clock, as a version. */
  readonly called: number
  version: number
}

/** The versions of a write before and after it was restamped. */
interface Restamp {
  readonly from: number
  readonly to: number
}

/** The writes of one period. Few programs also write events, so the index is built on demand. */
class Generation {
  readonly #keys: number[] = []
  /** `called` and `version`, alternating. */
  readonly #times: number[] = []
  #places: Map<number, number> | undefined
  #indexed = 0

  get writes (): number {
    return this.#keys.length
  }

  add (key: string, called: number, version: number): void {
    this.#keys.push(fingerprintOf(key))
    this.#times.push(called, version)
  }

  lastOf (key: string): RecentWrite | undefined {
    const place = this.#index().get(fingerprintOf(key))
    if (place === undefined) return undefined
    return {
      called: this.#times[place * 2] as number,
      version: this.#times[place * 2 + 1] as number
    }
  }

  #index (): Map<number, number> {
    const places = this.#places ??= new Map<number, number>()
    while (this.#indexed < this.writes) {
      places.set(this.#keys[this.#indexed] as number, this.#indexed++)
    }
    return places
  }
}

/**
 * An event timed by the writer's own clock is ordered after that writer's previous write to the
 * key. For that, the last writes of at least this many keys are remembered. The number is small
 * so that they are garbage-collected young.
 */
export const MIN_RECENT_WRITES = 512
/**
 * Keys whose last write is remembered while the writer's clock is behind the versions of its
 * writes: a few MB.
 */
const MAX_RECENT_WRITES = 32_768
/** Keys whose raised timestamps are remembered. With their raises they take at most about 5 MB. */
const MAX_RAISED_KEYS = 4096
/** Raised timestamps that are remembered for one key. */
const MAX_RAISES_PER_KEY = 16

class RecentWrites {
  readonly #clock: HybridClock
  /** The latest writes, in two generations, so that old ones can be dropped without a scan. */
  #young = new Generation()
  #old = new Generation()
  /** The version that was given when the old generation ended. */
  #oldUntil = 0
  /** The writes above which events were raised, by key. The key raised longest ago is first. */
  readonly #raises = new Map<string, RecentWrite[]>()

  constructor (clock: HybridClock) {
    this.#clock = clock
  }

  /** @param version the version just given to a write without an event time */
  note (key: string, version: number): void {
    const wall = this.#clock.lastWall
    if (this.#young.writes >= (wall > this.#oldUntil ? MIN_RECENT_WRITES : MAX_RECENT_WRITES)) {
      this.#old = this.#young
      this.#young = new Generation()
      this.#oldUntil = version
    }
    this.#young.add(key, Math.floor(wall / VERSION_UNITS_PER_MS) * VERSION_UNITS_PER_MS, version)
  }

  /**
   * @param event the event time as a version; the clock was read after the program chose it
   * @returns the version of the event
   */
  versionOf (key: string, event: number): number {
    if (this.#young.writes === 0) return event
    const write = this.#young.lastOf(key) ?? this.#old.lastOf(key)
    const mayFollow = write !== undefined && event % VERSION_UNITS_PER_MS === 0 &&
      write.called <= event && event < write.version && event <= this.#clock.lastWall
    if (mayFollow) this.#raiseAbove(key, write)
    return this.raised(key, event)
  }

  /**
   * Call it for an event that had won over a write that has since been restamped. Unless the event
   * is in the future, it stays above that write, as if it had been called after the restamp.
   */
  afterRestamp (key: string, { from, to }: Restamp, event: number): void {
    const known = this.#raises.get(key)?.find(write => write.version === from)
    if (known !== undefined) known.version = to
    else if (event <= this.#clock.lastWall) {
      this.#raiseAbove(key, { called: Math.min(from + 1, event), version: to })
    }
  }

  /** The version of an event after applying the remembered raises. */
  raised (key: string, event: number): number {
    let raised = event
    for (const { called, version } of this.#raises.get(key) ?? NO_WRITES) {
      if (event < called) continue
      // One microsecond for each millisecond keeps the order among raised events.
      raised = Math.max(raised, version + 1 + Math.floor((event - called) / VERSION_UNITS_PER_MS))
    }
    return raised
  }

  #raiseAbove (key: string, write: RecentWrite): void {
    const writes = this.#raises.get(key) ?? []
    if (writes.at(-1)?.version === write.version) return
    if (writes.at(-1)?.called === write.called) writes.pop()
    if (writes.push(write) > MAX_RAISES_PER_KEY) writes.shift()
    setNewest(this.#raises, detachedText(key), writes, MAX_RAISED_KEYS)
  }
}

const NO_WRITES: readonly RecentWrite[] = []

export class RecordClock {
  readonly clock: HybridClock
  readonly #maxKeys: number
  readonly #recent: RecentWrites
  /** The last version of each key that is ahead of the clock. */
  readonly #ahead = new Map<string, number>()
  /** An upper bound for the versions of those keys. */
  #newest = 0
  /** The last version of all other keys, once too many were ahead to track them separately. */
  #ofAll = 0

  constructor (clock: HybridClock, limits: Limits) {
    this.clock = clock
    this.#maxKeys = limits.maxKeysAhead
    this.#recent = new RecentWrites(clock)
  }

  /** Like HybridClock.next, for one key. */
  next (key: string): number {
    return this.#issue(key, this.clock.next())
  }

  /** Like HybridClock.further, for one key. */
  further (key: string): number {
    return this.#issue(key, this.clock.further())
  }

  /** Like HybridClock.stamp, for one key. */
  stamp (key: string): number {
    return this.#after(key, this.clock.stamp())
  }

  /**
   * Returns the write time of an event. It uses up two: an old replacement is applied in two parts,
   * and an expiry writes right after this event, before another event of the same time
   * (engine/write/write-buffer.ts).
   * @param version the version of the event. The result differs from it, because a write time equal
   *   to the version means "no event time"
   */
  eventStamp (key: string, version?: number): number {
    this.stamp(key)
    const stamp = this.stamp(key)
    return stamp === version ? this.stamp(key) : stamp
  }

  /** Orders an event of "now" after an operation of this version, which would survive a tie. */
  noteOperation (key: string, version: number): void {
    this.#recent.note(key, version + 1)
  }

  /** See RecentWrites.versionOf. Call it after taking the write time of the event. */
  ofEvent (key: string, event: number): number {
    return this.#recent.versionOf(key, event)
  }

  /**
   * @param restamps the restamps of earlier writes to the key, oldest first. Those that the event
   *   had won over are removed, because they are remembered from now on
   * @returns the version that keeps the event above those writes
   */
  afterRestamps ({ key, version, firstVersion = version }: Write, restamps: Restamp[]): number {
    let followed: number | undefined
    for (let [next] = restamps; next !== undefined; [next] = restamps) {
      // A write that was restamped twice is listed twice.
      if (version <= next.from && followed !== next.from) break
      this.#recent.afterRestamp(key, next, firstVersion)
      followed = restamps.shift()?.to
    }
    return Math.max(version, this.#recent.raised(key, firstVersion))
  }

  #issue (key: string, ofClock: number): number {
    const version = this.#after(key, ofClock)
    this.#recent.note(key, version)
    return version
  }

  /**
   * @param version a version that the clock has just issued
   * @returns that version, or a later one if the key is ahead of the clock
   */
  #after (key: string, version: number): number {
    if (version > this.#newest) {
      if (this.#newest > 0) this.#forget()
      return version
    }
    const own = this.#ahead.get(key)
    const last = Math.max(own ?? 0, this.#ofAll)
    if (last < version || this.clock.isStale(last)) return version
    this.#newest = Math.max(this.#newest, last + 1)
    if (own === undefined) this.#ofAll = last + 1
    else this.#ahead.set(key, last + 1)
    return last + 1
  }

  /**
   * Makes later versions of the key exceed a version that its record has.
   * @returns false if that version is too far in the future to follow
   */
  observe (key: string, version: number): boolean {
    if (!this.clock.observe(version)) return false
    const own = this.#ahead.get(key)
    if (own !== undefined && own >= version && !this.clock.isStale(own)) return true
    if (own === undefined && this.#ahead.size >= this.#maxKeys) this.#freeCapacity()
    this.#ahead.set(own === undefined ? detachedText(key) : key, version)
    this.#newest = Math.max(this.#newest, version)
    return true
  }

  /** Frees at least half of the table, so that this scan is rare. */
  #freeCapacity (): void {
    const passed = this.clock.stamp()
    let newest = this.#ofAll
    for (const [key, version] of this.#ahead) {
      if (version <= passed || this.clock.isStale(version)) this.#ahead.delete(key)
      else newest = Math.max(newest, version)
    }
    if (this.#ahead.size <= this.#maxKeys / 2) return
    this.#ofAll = newest
    this.#ahead.clear()
  }

  #forget (): void {
    this.#ahead.clear()
    this.#newest = this.#ofAll = 0
  }
}

/*
 * Restamping: handles a write without an event time that a replica has rejected because the record
 * has a newer version. Either this process's clock is behind another, or another write came first.
 *
 * If no replica can have applied the write, it gets a later version, and so do the writes queued
 * behind it. Otherwise an earlier attempt got no reply, and another writer may have seen the write
 * and replaced it. The write then keeps its version. It is sent unchanged if losing is the right
 * outcome, and fails if that is uncertain.
 */

export class Restamping {
  readonly #records: RecordClock
  readonly #limits: Pick<Limits, 'maxRestamps'>
  /** Called at each restamp, for writes of the key that have not reached its queue yet. */
  onRestamped: ((key: string, restamps: Restamps) => void) | undefined

  constructor (records: RecordClock, limits: Pick<Limits, 'maxRestamps'>) {
    this.#records = records
    this.#limits = limits
  }

  /**
   * Prepares the write for its next attempt, or fails it.
   * @param above the newest conflicting version at the replica
   * @param lead how much older an entry there may be than its version says
   */
  rejected (outgoing: OutgoingWrite, above: number, lead = 0): void {
    const { write } = outgoing
    // Otherwise new calls would be rejected too.
    this.#records.observe(write.key, above)
    if (outgoing.mayStand) return this.#keepVersion(outgoing, above, lead)
    // By now the write is above all versions that existed when it was called. Those that beat it
    // came later, and a writer that is nearer to the replica could keep beating it for ever.
    if (outgoing.timesRestamped++ >= this.#limits.maxRestamps) return outgoing.restampsNoMore()
    try {
      const restamps = new Restamps(this.#records, above)
      for (let each: OutgoingWrite | undefined = outgoing; each; each = each.next) {
        if (!each.mayStand && !each.isSettled) each.becomes(restamps.next(each.write))
      }
      this.onRestamped?.(write.key, restamps)
    } catch (error) {
      if (!(error instanceof ShadowedError || error instanceof FutureVersionError)) throw error
      outgoing.abandon(error)
    }
  }

  #keepVersion (outgoing: OutgoingWrite, above: number, lead: number): void {
    const { clock } = this.#records
    const own = laterWriteAt(outgoing, above)
    if (own !== undefined) {
      // A replica has applied that later write, and so also all before it in its batch.
      for (let taken = own.previous; taken !== undefined; taken = taken.previous) {
        taken.restampsNoMore()
      }
      return
    }
    // A put or an increment may lose to a write that came after its call. The lead counts twice,
    // because part of it has elapsed on the way to the replica.
    const { write } = outgoing
    const mayLose = isPut(write) || (write.operations !== undefined && !dependsOnReplica(write))
    const cameLater = mayLose && above - lead * 2 >= outgoing.calledAt
    if (above <= clock.now() && (outgoing.wasTaken || cameLater)) return outgoing.restampsNoMore()
    const ahead = clock.secondsAhead(above)
    const date = `${Math.abs(ahead)} s ${ahead < 0 ? 'behind' : 'ahead of'} ${clock.timeName}`
    outgoing.abandon(new OvertakenError(outgoing.write.key, date))
  }
}

/** Finds a later write of this process that may be the one with this version. */
function laterWriteAt ({ next }: OutgoingWrite, version: number): OutgoingWrite | undefined {
  for (let later = next; later !== undefined; later = later.next) {
    const isTaken = later.mayStand || (later.isSettled && later.error === undefined)
    if (isTaken && (later.write.version === version || later.write.stamp === version)) return later
  }
  return undefined
}

/** Gives the writes of one key later versions, and keeps their order. */
export class Restamps {
  readonly #records: RecordClock
  /** The next write gets a write time above this. */
  #above: number
  /** The restamps of writes without an event time that no event has followed yet. */
  #done: Restamp[] = []
  /** The last restamp, from the write's original version. */
  #last: Restamp | undefined

  constructor (records: RecordClock, above: number) {
    this.#records = records
    this.#above = above
  }

  /** Adds earlier restamps, for writes that were queued behind both. */
  include (earlier: Restamps): void {
    this.#above = Math.max(this.#above, earlier.#above)
    this.#done = earlier.#done.concat(this.#done)
  }

  /**
   * Restamps the next write in call order. An event keeps its version, unless it would have won
   * over an earlier write and now would not (SPEC T6).
   * @throws ShadowedError if the write would be too far in the future; FutureVersionError if the
   *   clock of this process is
   */
  next (write: Write): Write {
    const [records, { key }] = [this.#records, write]
    const firstVersion = write.firstVersion ?? write.version
    if (hasNoEventTime(write)) {
      // Leave space for the events between two writes, at one unit for each millisecond.
      const { from, to: lastTo } = this.#last ?? { from: firstVersion, to: 0 }
      const spacing = Math.ceil(Math.max(0, firstVersion - from) / VERSION_UNITS_PER_MS) + 1
      this.#above = Math.max(this.#above, lastTo + spacing)
      this.#follow(key)
      const to = this.#above = records.next(key)
      this.#done.push({ from: write.version, to })
      this.#last = { from: firstVersion, to }
      return { ...write, version: to, stamp: to, firstVersion }
    }
    if (write.written !== undefined) return write // only its position may order it
    const version = records.afterRestamps(write, this.#done)
    if (version > write.version) this.#above = Math.max(this.#above, version)
    this.#follow(key)
    const stamp = this.#above = records.eventStamp(key, version)
    return { ...write, version, stamp, firstVersion }
  }

  #follow (key: string): void {
    const { clock } = this.#records
    if (this.#records.observe(key, this.#above)) return
    throw new ShadowedError(key, `${clock.secondsAhead(this.#above)} s ahead of ${clock.timeName}`)
  }
}
