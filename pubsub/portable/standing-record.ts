/**
 * A record of the cache that an import goes into, and how an imported entry fits to it.
 *
 * Most fields merge by their dates. A sequenced value is ended by any reset that it had not seen
 * (SPEC E18), and none has seen the resets of another cache. So dates decide here too:
 *
 *   an imported claim, after a reset here     gets that reset as its epoch
 *   an imported reset, before a claim here    is left out: the claim cannot be given another epoch
 *   an imported counter, beside one here      is left out: the two may be the same increments
 *   an entry that a forgotten delete may hide is left out, as such an event is refused (SPEC E28)
 */
import { counter } from '../../engine/fields/aggregates.js'
import type { EntryToImport } from './exported.js'
import { isPartOf, type ExportedCounter } from './exported-aggregates.js'
import { isEndedBy } from '../../engine/fields/claims.js'
import type { Claim } from '../../engine/fields/kinds.js'
import { kindOf } from '../../engine/fields/lookup.js'
import { tupleOf } from '../../engine/record/claim-tuples.js'
import { crowdOf } from '../../engine/record/crowds.js'
import { twinOf, type Entry } from '../../engine/record/entry.js'
import { admit, claimsAbout, claimsOf, entriesOf, entriesTouchedBy, plainEntriesOf, UNHEARD,
  type Index } from '../../engine/record/record.js'

export type OnLeftOut = (key: string, why: string) => void

/** Of the tombstones of the record that were dropped; -1 for none. */
export interface DroppedVersions {
  /** A version that none of them exceeds, and the stamp of the last one that has a grave. */
  readonly buried: number
  readonly stamp: number
  /** A write up to this version may have been deleted or removed. */
  readonly forgotten: number
}

export class StandingRecord {
  readonly #index: Index = new Map()
  readonly #dropped: DroppedVersions
  /** By field, whether the counter of the export is left out. */
  readonly #keptCounters = new Map<string, boolean>()

  constructor (entries: readonly Entry[], dropped: DroppedVersions) {
    this.#dropped = dropped
    for (const entry of entries) admit(this.#index, entry, UNHEARD)
  }

  /** Changes the claims of an entry so that they fit. @returns whether anything is left of it */
  fit ({ entry, counters }: EntryToImport, onLeftOut: OnLeftOut): boolean {
    const { key, version, extra } = entry
    const head = this.#index.get(key)
    const problem = this.#mayRevive(head, entry) ?? endsLaterClaim(head, entry)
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
        if (!this.#isInDoubt(claim, version)) return true
        if (!stands(head, claim)) onLeftOut(key, inDoubt(claim.field))
        return false
      }).map(claim => this.#withEpoch(head, claim, version))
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
    if (version > this.#dropped.forgotten) return undefined
    const others = [...plainEntriesOf(head, shape.names)]
    const absent = shape.names.slice(0, shape.set)
      .find(name => !others.some(other => other.shape.sets(name)))
    return absent && inDoubt(absent)
  }

  #isInDoubt (claim: Claim, version: number): boolean {
    const kind = kindOf(claim)
    return !kind.isMute(claim) && (kind.isDated ? claim.epoch : version) <= this.#dropped.forgotten
  }

  /** The reset of an event counts from when it was written: one written later ends the claim. */
  #withEpoch (head: Entry | undefined, claim: Claim, version: number): Claim {
    if (kindOf(claim).isDated) return claim
    const { buried, stamp } = this.#dropped
    const resets = [...plainEntriesOf(head, [claim.field])].filter(({ clears, shape }) =>
      clears || shape.has(claim.field)
    )
    let epoch = claim.epoch
    for (const reset of [{ version: buried, stamp }, ...resets]) {
      if (reset.version <= version && version < reset.stamp) continue
      epoch = Math.max(epoch, Math.min(reset.version, version))
    }
    return { ...claim, epoch }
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

function endsLaterClaim (head: Entry | undefined, reset: Entry): string | undefined {
  const { shape, clears, version } = reset
  if (head === undefined || reset.hasClaims) return undefined
  const ended = entriesTouchedBy(head, shape, clears).filter(other => other.version > version)
    .flatMap(claimsOf)
    .find(claim =>
      (clears || shape.has(claim.field)) && isEndedBy(claim, version) && !kindOf(claim).isDated
    )
  return ended &&
    `an earlier ${clears ? 'delete or replacement' : 'write'} in the export would clear the ` +
      `newer field ${JSON.stringify(ended.field)}, which is kept`
}
