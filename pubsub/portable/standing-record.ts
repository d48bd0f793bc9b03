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
import type { Claim } from '../../engine/fields/kinds.js'
import { kindOf } from '../../engine/fields/lookup.js'
import { tupleOf } from '../../engine/record/claim-tuples.js'
import { crowdOf } from '../../engine/record/crowds.js'
import { twinOf, type Entry } from '../../engine/record/entry.js'
import { admit, claimsAbout, claimsOf, entriesOf, plainEntriesOf, UNHEARD,
  type Index } from '../../engine/record/record.js'

export type OnLeftOut = (key: string, why: string) => void

export class StandingRecord {
  readonly #index: Index = new Map()
  readonly #forgotten: number
  /** By field, whether the counter of the export is left out. */
  readonly #keptCounters = new Map<string, boolean>()

  /** @param forgotten a write up to this version may have been deleted or removed; -1 for none */
  constructor (entries: readonly Entry[], forgotten: number) {
    this.#forgotten = forgotten
    for (const entry of entries) admit(this.#index, entry, UNHEARD)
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
    if (extra !== null && entry.hasClaims) {
      extra.claims = extra.claims.filter(claim => {
        const exported = claim.kind === 'counter' ? counters?.get(claim.field) : undefined
        if (exported !== undefined && this.#keepsCounter(key, claim.field, exported, onLeftOut)) {
          return false
        }
        if (!this.#isInDoubt(claim)) return true
        if (!stands(head, claim)) onLeftOut(key, inDoubt(claim.field))
        return false
      })
      if (extra.claims.length === 0) return false
    }
    admit(this.#index, twinOf(entry), UNHEARD)
    return true
  }

  /** Decides at the first claim of a counter, for all of them. */
  #keepsCounter (
    key: string,
    field: string,
    exported: ExportedCounter,
    onLeftOut: OnLeftOut
  ): boolean {
    const known = this.#keptCounters.get(field)
    if (known !== undefined) return known
    const standing = claimsAbout(this.#index.get(key), field)
      .filter(other => other.kind === 'counter').filter(({ value }) => value !== undefined)
    const keeps = standing.length > 0 && !standing.some(other => isPartOf(other, exported))
    this.#keptCounters.set(field, keeps)
    const sum = counter.read(standing, 0)
    if (keeps && sum !== exported.value) {
      onLeftOut(
        key,
        `counter ${JSON.stringify(field)} keeps its value ${sum}; the export has ${exported.value}`
      )
    }
    return keeps
  }

  /** A register that has a value is later than every delete of it, and wins or loses by itself. */
  #mayRevive (head: Entry | undefined, { version, shape }: Entry): string | undefined {
    if (version > this.#forgotten) return undefined
    const others = [...plainEntriesOf(head, shape.names)]
    const absent = shape.names.slice(0, shape.set)
      .find(name => !others.some(other => other.shape.sets(name)))
    return absent && inDoubt(absent)
  }

  #isInDoubt (claim: Claim): boolean {
    return !kindOf(claim).isMute(claim) && claim.epoch <= this.#forgotten
  }
}

function inDoubt (field: string): string {
  return `the write of ${JSON.stringify(field)} may be older than a delete or removal whose ` +
    'tombstone was purged'
}

/** Whether the record has the claim, of whatever epoch. */
function stands (head: Entry | undefined, claim: Claim): boolean {
  const textOf = (each: Claim): string => JSON.stringify(tupleOf({ ...each, epoch: 0 }))
  const kind = kindOf(claim)
  const [text, part] = [textOf(claim), kind.partOf(claim)]
  const found = crowdOf(head)?.claiming(claim.field, each => each === kind, part) ?? entriesOf(head)
  return [...found].flatMap(claimsOf).some(other => textOf(other) === text)
}
