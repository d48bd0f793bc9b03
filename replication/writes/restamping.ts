/**
 * What becomes of a write without an event time that a replica has rejected, because the record has
 * a newer version. The clock of this process is behind another, or another write came first.
 *
 * If no replica can have the write, it gets a later version, and so do the writes that wait behind
 * it. Otherwise an earlier attempt got no answer, and someone may have seen the write and replaced
 * it. Then it keeps its version. It is sent as it is where losing is right, and fails if that is
 * not certain.
 */
import { FutureVersionError, OvertakenError, ShadowedError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { hasNoEventTime, isPut, type Write } from '../../engine/write/write.js'
import type { OutgoingWrite } from './outgoing-write.js'
import type { RecordClock } from './record-clock.js'

export class Restamping {
  readonly #records: RecordClock
  readonly #limits: Pick<Limits, 'maxTimesAnew'>
  /** Is told the new version, for writes of the key that have not reached its queue yet. */
  onRestamped: ((key: string, version: number) => void) | undefined

  constructor (records: RecordClock, limits: Pick<Limits, 'maxTimesAnew'>) {
    this.#records = records
    this.#limits = limits
  }

  /**
   * Prepares the write for its next attempt, or ends it.
   * @param above the newest version that the replica has in its way
   * @param lead by how much an entry there may be older than its version says
   */
  rejected (outgoing: OutgoingWrite, above: number, lead = 0): void {
    const { write } = outgoing
    // New calls would otherwise be rejected in turn.
    this.#records.observe(write.key, above)
    if (outgoing.mayStand) return this.#keepVersion(outgoing, above, lead)
    const isRemoval = write.operations?.every(({ kind }) => kind === 'remove') === true
    if (isRemoval && outgoing.timesRestamped >= this.#limits.maxTimesAnew) {
      return outgoing.restampsNoMore()
    }
    outgoing.timesRestamped++
    try {
      outgoing.becomes(restamped(write, above, this.#records))
      let { version } = outgoing.write
      for (let later = outgoing.next; later !== undefined; later = later.next) {
        if (later.mayStand || later.isSettled) continue
        later.becomes(restamped(later.write, version, this.#records))
        version = later.write.stamp
      }
      this.onRestamped?.(write.key, version)
    } catch (error) {
      if (!(error instanceof ShadowedError || error instanceof FutureVersionError)) throw error
      outgoing.abandon(error)
    }
  }

  #keepVersion (outgoing: OutgoingWrite, above: number, lead: number): void {
    const { clock } = this.#records
    const own = laterWriteAt(outgoing, above)
    if (own !== undefined) {
      // A replica has taken that one, and so all that came before it in its batch.
      for (let taken = own.previous; taken !== undefined; taken = taken.previous) {
        taken.restampsNoMore()
      }
      return
    }
    // A put may lose to a write that came after its call. The lead counts twice, since a part of
    // it has passed on the way to the replica.
    const cameLater = isPut(outgoing.write) && above - lead * 2 >= outgoing.calledAt
    if (above <= clock.now() && (outgoing.wasTaken || cameLater)) return outgoing.restampsNoMore()
    const ahead = clock.secondsAhead(above)
    const date = `${Math.abs(ahead)} s ${ahead < 0 ? 'behind' : 'ahead of'} ${clock.timeName}`
    outgoing.abandon(new OvertakenError(outgoing.write.key, date))
  }
}

/** The later write of this process that may be what stands at this version. */
function laterWriteAt ({ next }: OutgoingWrite, version: number): OutgoingWrite | undefined {
  for (let later = next; later !== undefined; later = later.next) {
    const isTaken = later.mayStand || (later.isSettled && later.error === undefined)
    if (isTaken && (later.write.version === version || later.write.stamp === version)) return later
  }
  return undefined
}

/**
 * The write with a stamp above a version. Only an event keeps its own version.
 * @throws ShadowedError if that is further ahead than a write may be; FutureVersionError if the
 *   clock of this process is
 */
export function restamped (write: Write, above: number, records: RecordClock): Write {
  const [{ clock }, { key }] = [records, write]
  if (!records.observe(key, above)) {
    throw new ShadowedError(key, `${clock.secondsAhead(above)} s ahead of ${clock.timeName}`)
  }
  if (!hasNoEventTime(write)) return { ...write, stamp: records.eventStamp(key, write.version) }
  const version = records.next(key)
  return { ...write, version, stamp: version }
}
