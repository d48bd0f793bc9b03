/**
 * A record of the cache that an import goes into, and how an imported entry fits to it.
 *
 * Registers and sets merge by their dates. Other claims are ended by any reset that they had not
 * seen (SPEC E18), and no claim has seen the resets of another cache. So dates decide here:
 *
 *   an imported claim, after a reset here     gets that reset as its epoch
 *   an imported reset, before a claim here    is left out: the claim cannot be given another epoch
 *   an imported counter, beside one here      is left out: the two may be the same increments
 *   an entry that a forgotten delete may hide is left out, as such an event is refused (SPEC E28)
 */
import { counter, type CounterClaim } from '../../engine/fields/counter.js'
import { isEndedBy } from '../../engine/fields/claims.js'
import type { Claim } from '../../engine/fields/kinds.js'
import { kindOf } from '../../engine/fields/lookup.js'
import { twinOf, type Entry } from '../../engine/record/entry.js'
import { admit, claimsAbout, claimsOf, entriesTouchedBy, plainEntriesOf, UNHEARD,
  type Index } from '../../engine/record/record.js'

export type OnLeftOut = (key: string, why: string) => void

/** Versions that no dropped tombstone of the record exceeds, and no forgotten one. */
export interface DroppedVersions {
  readonly buried: number
  readonly forgotten: number
}

export class StandingRecord {
  readonly #index: Index = new Map()
  readonly #dropped: DroppedVersions

  constructor (entries: readonly Entry[], dropped: DroppedVersions) {
    this.#dropped = dropped
    for (const entry of entries) admit(this.#index, entry, UNHEARD)
  }

  /** Changes the claims of an entry so that they fit. @returns whether anything is left of it */
  fit (entry: Entry, onLeftOut: OnLeftOut): boolean {
    const head = this.#index.get(entry.key)
    const problem = this.#mayRevive(head, entry) ?? endsLaterClaim(head, entry)
    if (problem !== undefined) {
      onLeftOut(entry.key, problem)
      return false
    }
    const { extra } = entry
    if (extra !== null && entry.hasClaims) {
      extra.claims = extra.claims.filter(claim => !hasCounter(head, claim, onLeftOut))
        .map(claim => this.#withEpoch(head, claim, entry.version))
      if (extra.claims.length === 0) return false
    }
    admit(this.#index, twinOf(entry), UNHEARD)
    return true
  }

  #mayRevive (head: Entry | undefined, entry: Entry): string | undefined {
    if (entry.version > this.#dropped.forgotten) return undefined
    const shown = claimsOf(entry).filter(claim => !kindOf(claim).isMute(claim))
    const names = [...entry.shape.names.slice(0, entry.shape.set),
      ...shown.map(({ field }) => field)]
    const absent = names.find(name =>
      claimsAbout(head, name).length === 0 &&
      ![...plainEntriesOf(head)].some(({ shape }) => shape.has(name))
    )
    return absent && `the write of ${JSON.stringify(absent)} may be older than a forgotten delete`
  }

  #withEpoch (head: Entry | undefined, claim: Claim, version: number): Claim {
    if (kindOf(claim).isDated) return claim
    let last = this.#dropped.buried
    for (const other of plainEntriesOf(head)) {
      if (other.clears || other.shape.has(claim.field)) last = Math.max(last, other.version)
    }
    return { ...claim, epoch: Math.max(claim.epoch, Math.min(last, version)) }
  }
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
    `an earlier ${clears ? 'delete or replacement' : 'write'} would end ${
      JSON.stringify(ended.field)
    }, which stays`
}

function hasCounter (head: Entry | undefined, claim: Claim, onLeftOut: OnLeftOut): boolean {
  if (head === undefined || claim.kind !== 'once') return false
  const standing = claimsAbout(head, claim.field, ({ name }) => name === 'counter')
  if (standing.length === 0) return false
  const sum = counter.read(standing as CounterClaim[])
  if (sum !== claim.by) {
    onLeftOut(
      head.key,
      `counter ${JSON.stringify(claim.field)} stays ${sum}; the export has ${claim.by}`
    )
  }
  return true
}
