/**
 * The consumer's copy of the records of the load. Like a user's copy, it must drop a shard that is
 * named in `resets`. That is the only notice of a record whose only write was lost with all its
 * replicas (SPEC C2, C12).
 */
import type { Fields } from '../../engine/base/values.js'
import type { Change } from '../../engine/changes.js'
import type { CallLog } from './call-log.js'
import { stateOf } from './shown.js'
import { DELETE_EVERY, isDelete } from './truth.js'

interface CopiedBatch {
  readonly resets: readonly number[]
  readonly changes: ReadonlyArray<Pick<Change, 'key' | 'shard' | 'deleted' | 'fields'>>
}

interface CopiedRecord {
  readonly shard: number
  /** Undefined if the record is deleted. */
  readonly fields: Fields | undefined
  /**
   * The last state of a register that this consumer received. For a delete, it is the first state
   * that fits.
   */
  reached: number
}

export class ConsumerCopy {
  readonly #records = new Map<string, CopiedRecord>()
  readonly #log: Pick<CallLog, 'withDeliveries'>

  constructor (log: Pick<CallLog, 'withDeliveries'>) {
    this.#log = log
  }

  /**
   * Call this when a new consumer resumes from the last commit, and so may receive older states.
   */
  restart (): void {
    for (const record of this.#records.values()) record.reached = -1
  }

  /**
   * @param shardOf gives the current shard of a key that was delivered before a split
   * @returns a message for each record that went back, or had a state that was never written
   */
  take ({ resets, changes }: CopiedBatch, shardOf?: (key: string) => number): string[] {
    for (const [key, { shard }] of resets.length > 0 ? this.#records : []) {
      if (resets.includes(shardOf?.(key) ?? shard)) this.#records.delete(key)
    }
    const mistakes: string[] = []
    for (const { key, shard, deleted, fields } of changes) {
      const before = this.#records.get(key)?.reached ?? -1
      const copied = { shard, fields: deleted ? undefined : fields, reached: before }
      this.#records.set(key, copied)
      if (!/^r[\d.]/.test(key)) continue
      const report = (what: string, deliveries: number) =>
        mistakes.push(this.#log.withDeliveries(key, `${key} ${what}`, deliveries))
      const state = deleted ? undefined : fields['state'] as number | undefined
      const reached = state ?? deleteFrom(before)
      if (isDelete(key, reached) !== deleted || !(deleted || Number.isInteger(state))) {
        report(`was delivered as ${deleted ? 'deleted' : JSON.stringify(fields)}`, 1)
      } else if (reached < before) {
        // The state of a delete follows from the put before it.
        report(`went back from ${before} to ${reached}`, isDelete(key, before) ? 3 : 2)
      }
      copied.reached = reached
    }
    return mistakes
  }

  /** Describes the keys whose copy differs from the records, with both states. */
  wrong (keys: Iterable<string>, records: ReadonlyMap<string, Fields>): string[] {
    return [...keys].flatMap(key => {
      const [shown, is] = [this.#records.get(key)?.fields, records.get(key)]
      if ((shown && stateOf(shown)) === (is && stateOf(is))) return []
      return this.#log.withDeliveries(
        key,
        `${key} (delivered ${wordsOf(shown)}, is ${wordsOf(is)})`,
        1
      )
    })
  }
}

function wordsOf (fields: Fields | undefined): string {
  return fields === undefined ? 'absent' : JSON.stringify(fields['state'] ?? fields).slice(0, 100)
}

/** The first state from this one on that may be a delete. */
function deleteFrom (state: number): number {
  return (Math.floor(Math.max(0, state) / DELETE_EVERY) + 1) * DELETE_EVERY - 1
}
