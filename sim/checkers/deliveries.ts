/**
 * Checks the records that one consumer group receives (SPEC C1, C2). Every final value arrives at
 * least once, and one consumer never gets a key in an older version than before. The group also
 * keeps a copy of the data, like a sink that compares tokens. That copy must end up equal to the
 * cache (SPEC C38).
 */
import type { Change } from '../../engine/changes.js'
import type { Fields } from '../../engine/base/values.js'
import { regressionOf, type DeliveredState } from '../judges/going-back.js'
import type { Model } from '../model.js'
import type { Generations } from '../../engine/topology/generations.js'

interface CopiedRecord {
  readonly shard: number
  readonly token: string
  readonly state: string
}

export class Deliveries {
  /** For each key, every state of its record that was delivered. */
  readonly #states = new Map<string, Set<string>>()
  /** Per key, the delivery with the greatest token since the last reset of its shard. */
  readonly #copy = new Map<string, CopiedRecord>()
  count = 0
  resets = 0

  /** @param generations all splits and merges that the cache may go through */
  constructor (
    readonly place: string,
    readonly group: string,
    readonly generations?: Generations
  ) {}

  /** @param shownIn the shard or parent shard from which the key was delivered */
  #isIn (shard: number, key: string, shownIn: number): boolean {
    return shard === shownIn ||
      shard === this.generations?.shardAfter(this.generations.ageOf(shard), key)
  }

  /** A watch begins with an empty copy, and with tokens of its own. */
  dropCopy (): void {
    this.#copy.clear()
  }

  /**
   * Starts a new consumer of the group, which knows nothing of what earlier consumers received.
   * @returns a function that records one batch, and describes its first mistake or returns null
   */
  begin (model: Model): (changes: readonly Change[], resets: readonly number[]) => string | null {
    const versions = new Map<string, DeliveredState & { readonly shard: number }>()
    return (changes, resets) => {
      for (const shard of resets) {
        this.resets++
        for (const rows of [versions, this.#copy]) {
          for (const [key, known] of rows) if (this.#isIn(shard, key, known.shard)) rows.delete(key)
        }
      }
      for (const change of changes) {
        const { key, shard, version, fields } = change
        const before = versions.get(key)
        const meetsUnknownDelete = model.fields.unknownDeletes.has(key) &&
          (change.deleted || Number(fields['n'] ?? 0) < Number(before?.fields['n'] ?? 0))
        const back = before === undefined || meetsUnknownDelete ? null : regressionOf(key, before, change)
        if (back !== null) return `group ${this.group} was shown ${key} in ${back}`
        versions.set(key, { shard, version, fields })
        const problem = model.judge(
          this.place,
          key,
          change.deleted ? undefined : change.fields,
          false
        )
        if (problem !== null) return `group ${this.group} was shown that ${problem}`
        this.#record(change)
      }
      return null
    }
  }

  #record ({ key, shard, deleted, fields, token }: Change): void {
    this.count++
    const state = stateOf(deleted ? undefined : fields)
    if (token > (this.#copy.get(key)?.token ?? '')) this.#copy.set(key, { shard, token, state })
    const states = this.#states.get(key)
    if (states === undefined) this.#states.set(key, new Set([state]))
    else states.add(state)
  }

  /** Describes a final record that was never delivered as a whole, or returns null. */
  missing (records: ReadonlyMap<string, Fields>): string | null {
    for (const [key, fields] of records) {
      if (this.#states.get(key)?.has(stateOf(fields)) !== true) {
        return `group ${this.group} was never handed the final ${key} = ${
          stateOf(fields).slice(0, 200)
        }`
      }
    }
    return null
  }

  /** Describes a final record that the copy lacks or has in another state, or returns null. */
  stale (records: ReadonlyMap<string, Fields>, isExcused = (_key: string) => false): string | null {
    for (const [key, fields] of records) {
      const [final, state] = [stateOf(fields), this.#copy.get(key)?.state ?? 'nothing']
      if (state === final || isExcused(key)) continue
      const states = `${state.slice(0, 200)} in place of ${final.slice(0, 200)}`
      return `the copy of group ${this.group} has ${key} as ${states}`
    }
    return null
  }

  /** Describes a deleted record that the copy still has, or returns null. */
  undeleted (
    records: ReadonlyMap<string, Fields>,
    isExcused = (_key: string) => false
  ): string | null {
    for (const [key, { state }] of this.#copy) {
      if (state === DELETED || records.has(key) || isExcused(key)) continue
      return `group ${this.group} was shown ${key} and never told that it was deleted`
    }
    return null
  }
}

const DELETED = 'deleted'

function stateOf (fields: Fields | undefined): string {
  return fields === undefined
    ? DELETED
    : JSON.stringify(Object.entries(fields).sort(([a], [b]) => a < b ? -1 : 1))
}
