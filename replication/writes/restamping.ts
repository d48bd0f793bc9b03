/**
 * Restamping: handles a write without an event time that a replica has rejected because the record
 * has a newer version. Either this process's clock is behind another, or another write came first.
 *
 * If no replica can have applied the write, it gets a later version, and so do the writes queued
 * behind it. Otherwise an earlier attempt got no reply, and another writer may have seen the write
 * and replaced it. The write then keeps its version. It is sent unchanged if losing is the right
 * outcome, and fails if that is uncertain.
 */
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { FutureVersionError, OvertakenError, ShadowedError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { dependsOnReplica, hasNoEventTime, isPut, type Write } from '../../engine/write/write.js'
import type { OutgoingWrite } from './outgoing-write.js'
import type { Restamp } from './recent-writes.js'
import type { RecordClock } from './record-clock.js'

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
