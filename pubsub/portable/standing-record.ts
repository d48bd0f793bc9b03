/**
 * A record of the cache that an import goes into, and how an imported entry fits to it.
 *
 * Fields merge by their dates, with two exceptions:
 *
 *   an imported counter, beside one here      is left out: the two may be the same increments
 *   an entry that a forgotten delete may hide is left out, as such an event is refused (SPEC E28)
 */
import { counter } from '../../engine/fields/aggregates.js'
import type { EntryToImport } from './exported.js'
import { isPartOf, type ExportedCounter } from './exported-aggregates.js'
import type { FieldState } from '../../engine/fields/kinds.js'
import { kindOf } from '../../engine/fields/lookup.js'
import { tupleOf } from '../../engine/record/claim-tuples.js'
import { wideRecordOf } from '../../engine/record/crowds.js'
import { cloneEntry, type Entry } from '../../engine/record/entry.js'
import { admit, statesOfField, fieldStatesOf, entriesOf, plainEntriesOf, NO_SINKS,
  type Index } from '../../engine/record/record.js'

export type OnLeftOut = (key: string, why: string) => void

export class ExistingRecord {
  readonly #index: Index = new Map()
  readonly #forgotten: number
  /** By field, whether the counter of the export is left out. */
  readonly #keptCounters = new Map<string, boolean>()

  /** @param forgotten a write up to this version may have been deleted or removed; -1 for none */
  constructor (entries: readonly Entry[], forgotten: number) {
    this.#forgotten = forgotten
    for (const entry of entries) admit(this.#index, entry, NO_SINKS)
  }

  /** Takes from an entry the claims that do not fit. @returns whether anything is left of it */
  fit ({ entry, counters }: EntryToImport, onLeftOut: OnLeftOut): boolean {
    const { key, extra } = entry
    const head = this.#index.get(key)
    const problem = this.#mayRevive(head, entry)
    if (problem !== undefined) {
      onLeftOut(key, problem)
      return false
    }
    if (extra !== null && entry.hasFieldStates) {
      extra.fieldStates = extra.fieldStates.filter(fieldState => {
        const exported = fieldState.kind === 'counter' ? counters?.get(fieldState.field) : undefined
        if (exported !== undefined && this.#keepsCounter(key, fieldState.field, exported, onLeftOut)) {
          return false
        }
        if (!this.#isInDoubt(fieldState)) return true
        if (!hasFieldState(head, fieldState)) onLeftOut(key, inDoubt(fieldState.field))
        return false
      })
      if (extra.fieldStates.length === 0) return false
    }
    admit(this.#index, cloneEntry(entry), NO_SINKS)
    return true
  }

  /**
   * Whether the existing counter is kept. This is decided once, at the counter's first field state.
   */
  #keepsCounter (
    key: string,
    field: string,
    exported: ExportedCounter,
    onLeftOut: OnLeftOut
  ): boolean {
    const known = this.#keptCounters.get(field)
    if (known !== undefined) return known
    const existing = statesOfField(this.#index.get(key), field)
      .filter(other => other.kind === 'counter').filter(({ value }) => value !== undefined)
    const keeps = existing.length > 0 && !existing.some(other => isPartOf(other, exported))
    this.#keptCounters.set(field, keeps)
    const sum = counter.read(existing, 0)
    if (keeps && sum !== exported.value) {
      onLeftOut(
        key,
        `counter ${JSON.stringify(field)} keeps its value ${sum}; the export has ${exported.value}`
      )
    }
    return keeps
  }

  /**
   * A register that has a value is newer than every delete of it, so the ordinary merge decides for
   * it.
   */
  #mayRevive (head: Entry | undefined, { version, shape }: Entry): string | undefined {
    if (version > this.#forgotten) return undefined
    const others = [...plainEntriesOf(head, shape.names)]
    const absent = shape.names.slice(0, shape.set)
      .find(name => !others.some(other => other.shape.sets(name)))
    return absent && inDoubt(absent)
  }

  #isInDoubt (fieldState: FieldState): boolean {
    return !kindOf(fieldState).isMute(fieldState) && fieldState.epoch <= this.#forgotten
  }
}

function inDoubt (field: string): string {
  return `the write of ${JSON.stringify(field)} may be older than a delete or removal whose ` +
    'tombstone was purged'
}

/** Whether the record already has the field state, in any epoch. */
function hasFieldState (head: Entry | undefined, fieldState: FieldState): boolean {
  const textOf = (each: FieldState): string => JSON.stringify(tupleOf({ ...each, epoch: 0 }))
  const kind = kindOf(fieldState)
  const [text, part] = [textOf(fieldState), kind.partOf(fieldState)]
  const found = wideRecordOf(head)?.withFieldStates(fieldState.field, each => each === kind, part) ?? entriesOf(head)
  return [...found].flatMap(fieldStatesOf).some(other => textOf(other) === text)
}
