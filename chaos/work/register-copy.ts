/**
 * The registers of the load as its consumer was shown them. The copy does what a user's has to do:
 * it forgets a shard that is named in `resets`. A record whose only write was lost with all of its
 * holders is told of in no other way (SPEC C2, C12).
 */
import type { Fields } from '../../engine/base/values.js'
import type { Change } from '../../engine/changes.js'
import type { CallLog } from './call-log.js'

interface CopiedBatch {
  readonly resets: readonly number[]
  readonly changes: ReadonlyArray<Pick<Change, 'key' | 'shard' | 'deleted' | 'fields'>>
}

interface CopiedRegister {
  readonly shard: number
  /** Undefined where the record is deleted. */
  readonly state: number | undefined
  /** The last state that the present consumer was shown; a half more for a delete after it. */
  reached: number
}

export class RegisterCopy {
  readonly #registers = new Map<string, CopiedRegister>()
  readonly #log: Pick<CallLog, 'withStory'>

  constructor (log: Pick<CallLog, 'withStory'>) {
    this.#log = log
  }

  /** Another consumer goes on from the last commit, and may be shown older states. */
  beginsAnew (): void {
    for (const register of this.#registers.values()) register.reached = -1
  }

  /** @returns the records that went back or have no state, in words */
  take ({ resets, changes }: CopiedBatch): string[] {
    for (const [key, { shard }] of this.#registers) {
      if (resets.includes(shard)) this.#registers.delete(key)
    }
    const mistakes: string[] = []
    for (const { key, shard, deleted, fields } of changes) {
      if (!/^r[\d.]/.test(key)) continue
      const tell = (what: string) => mistakes.push(this.#log.withStory(key, `${key} ${what}`))
      const state = deleted ? undefined : fields['state'] as number | undefined
      if (!deleted && !Number.isInteger(state)) tell(`was shown as ${JSON.stringify(fields)}`)
      const before = this.#registers.get(key)?.reached ?? -1
      const last = Math.floor(before)
      const reached = state ?? last + 0.5
      if (reached < last) tell(`went back from ${last} to ${reached}`)
      else if (reached < before) tell(`is back with ${reached} after its delete`)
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
        : [this.#log.withStory(key, `${key} (shown ${shown}, is ${state})`)]
    })
  }
}
