/**
 * The registers of the load as its consumer was shown them. The copy does what a user's has to do:
 * it forgets a shard that is named in `resets`. A record whose only write was lost with all of its
 * holders is told of in no other way (SPEC C2, C12).
 */
import type { Fields } from '../../engine/base/values.js'
import type { Change } from '../../engine/changes.js'
import type { CallLog } from './call-log.js'
import { DELETE_EVERY, isDelete } from './truth.js'

interface CopiedBatch {
  readonly resets: readonly number[]
  readonly changes: ReadonlyArray<Pick<Change, 'key' | 'shard' | 'deleted' | 'fields'>>
}

interface CopiedRegister {
  readonly shard: number
  /** Undefined where the record is deleted. */
  readonly state: number | undefined
  /** The last state that the present consumer was shown; of deletes the first that fits. */
  reached: number
}

export class RegisterCopy {
  readonly #registers = new Map<string, CopiedRegister>()
  readonly #log: Pick<CallLog, 'withDeliveries'>

  constructor (log: Pick<CallLog, 'withDeliveries'>) {
    this.#log = log
  }

  /** Another consumer goes on from the last commit, and may be shown older states. */
  beginsAnew (): void {
    for (const register of this.#registers.values()) register.reached = -1
  }

  /** @returns the records that went back or never were so, in words */
  take ({ resets, changes }: CopiedBatch): string[] {
    for (const [key, { shard }] of this.#registers) {
      if (resets.includes(shard)) this.#registers.delete(key)
    }
    const mistakes: string[] = []
    for (const { key, shard, deleted, fields } of changes) {
      if (!/^r[\d.]/.test(key)) continue
      const tell = (what: string, deliveries: number) =>
        mistakes.push(this.#log.withDeliveries(key, `${key} ${what}`, deliveries))
      const state = deleted ? undefined : fields['state'] as number | undefined
      const before = this.#registers.get(key)?.reached ?? -1
      const reached = state ?? deleteFrom(before)
      if (isDelete(key, reached) !== deleted || !(deleted || Number.isInteger(state))) {
        tell(`was shown as ${deleted ? 'deleted' : JSON.stringify(fields)}`, 1)
      } else if (reached < before) {
        // The state of a delete follows from the put before it.
        tell(`went back from ${before} to ${reached}`, isDelete(key, before) ? 3 : 2)
      }
      this.#registers.set(key, { shard, state, reached })
    }
    return mistakes
  }

  /** Those of the keys that the copy has in another way than the records, with both states. */
  wrong (keys: Iterable<string>, records: ReadonlyMap<string, Fields>): string[] {
    return [...keys].flatMap(key => {
      const shown = this.#registers.get(key)?.state ?? 'absent'
      const state = records.get(key)?.['state'] as number | undefined ?? 'absent'
      return shown === state
        ? []
        : [this.#log.withDeliveries(key, `${key} (shown ${shown}, is ${state})`, 1)]
    })
  }
}

/** The first state from this one on that may be a delete. */
function deleteFrom (state: number): number {
  return (Math.floor(Math.max(0, state) / DELETE_EVERY) + 1) * DELETE_EVERY - 1
}
