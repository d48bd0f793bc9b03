/**
 * Counters. Each incarnation that ever added has one live claim: the sum of all that it added. The
 * value is the sum of these, so a counter costs one claim for each writer's life, however often it
 * is incremented.
 *
 * An increment that its program may repeat has an id, and a claim of its own (`once`). Copies that
 * several owners took have the same identity, and are read as one. After limits.idMemoryMs the
 * incarnation that took it adds it to its sum and forgets the id:
 *
 *   no other copy        added to the sum
 *   a copy elsewhere     the incarnation with the greater id keeps its copy until the other one is
 *                        gone; the one with the smaller id drops its own
 *
 *   invariants   only an incarnation itself adds to its sum; its live claims about one counter are
 *                of one epoch; `folded` never goes back
 *
 * Source: Shapiro, Preguiça, Baquero, Zawirski, "A comprehensive study of Convergent and
 * Commutative Replicated Data Types" (2011).
 */
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { isCount, isIncarnation, isNumber } from '../checks/decoded-values.js'
import { CounterFullError, LimitError } from '../errors.js'
import { numberOf } from './arguments.js'
import { contestBest, difference, latestOf } from './deciding.js'
import type { ClaimOrigin, DottedClaim, FieldKindCells } from './kind.js'

interface TotalClaim extends DottedClaim {
  readonly kind: 'counter'
  readonly total: number
  /** The total has seen to every increment with an id that this incarnation logged before this. */
  readonly folded: number
}

interface OnceClaim extends DottedClaim {
  readonly kind: 'once'
  readonly by: number
  /** These two tell the increment from all others, whichever incarnations took it. */
  readonly writer: number
  readonly sequence: number
  /** When it was taken, as a version-time. */
  readonly at: number
}

export type CounterClaim = TotalClaim | OnceClaim

export interface CounterKind {
  readonly claim: CounterClaim
  readonly operation: {
    readonly kind: 'increment',
    readonly field: string,
    readonly by: number,
    /** The program gave it an id: it counts once, however often it is taken. */
    readonly once?: true
  }
  readonly value: number
}

export const counter: FieldKindCells<CounterKind> = {
  isDated: false,
  codes: { counter: 8, once: 9 }, // 0 was a total that knew no increments with ids
  operations: { increment: { repeatable: false } },

  decide: (a, b, aIsLater) => {
    if (a.of !== b.of) return 0
    if (a.kind === 'counter') {
      return b.kind === 'once' ? Number(hasFolded(a, b)) : later(a, b, aIsLater)
    }
    if (b.kind === 'counter') return -Number(hasFolded(b, a))
    return isSameIncrement(a, b) ? later(a, b, aIsLater) : 0
  },

  encode: claim =>
    claim.kind === 'counter'
      ? [claim.total, claim.folded]
      : [claim.by, claim.writer, claim.sequence, claim.at],

  decode: (kind, tuple, { of, clock }) => {
    const [, field, epoch, number, ...rest] = tuple
    if (!isNumber(number)) return null
    const base = { field, epoch, of, clock }
    if (kind === 'counter') {
      const [folded] = rest
      return rest.length === 1 && isCount(folded) ? { kind, ...base, total: number, folded } : null
    }
    const [writer, sequence, at] = rest
    return rest.length === 3 && isIncarnation(writer) && isCount(sequence) && isCount(at)
      ? { kind, ...base, by: number, writer, sequence, at }
      : null
  },

  check: (kind, field, { by, once }) => ({
    kind,
    field,
    by: numberOf(by, field),
    ...once === true ? { once } : {}
  }),

  make: ({ field, by, once }, before, newEpoch, writer) => {
    const own = before.filter(claim => claim.of === writer.incarnation)
    const total = own.filter(isTotal).reduce<TotalClaim | undefined>(
      (last, next) => last === undefined || next.clock >= last.clock ? next : last,
      undefined
    )
    // Claims go on in the epoch of the first: a reset that had not been seen ends all of them, not
    // just a part.
    const [epoch, of, clock] = [own[0]?.epoch ?? newEpoch, writer.incarnation, Infinity]
    const remembered = own.filter(isOnce).filter(claim => claim.clock >= (total?.folded ?? 0))
    const { sum, folded, kept } = foldOf(total?.total ?? 0, remembered, before, writer)
    const isRepeated = once === true &&
      remembered.some(claim => isSameIncrement(claim, writer))
    const all = remembered.reduce(
      (added, claim) => added + claim.by,
      (total?.total ?? 0) + (isRepeated ? 0 : by)
    )
    const nextTotal = (total?.total ?? 0) + sum + (once === true ? 0 : by)
    if (Math.max(Math.abs(all), Math.abs(nextTotal)) > Number.MAX_SAFE_INTEGER) {
      throw new LimitError(
        `adding ${by} would take counter ${field} out of the range of safe integers`
      )
    }
    const made: CounterClaim[] = kept.map(claim => ({ ...claim, epoch, clock, at: writer.now }))
    if (once === true) {
      // Those that another incarnation took too may have to be remembered for ever.
      const elsewhere = copiesOf(before, writer.incarnation)
      const left =
        remembered.filter(claim => claim.clock >= folded && !elsewhere.has(identityOf(claim)))
          .length
      if (left >= writer.limits.maxIdsPerCounter && !isRepeated) {
        throw new CounterFullError(
          `counter ${field} already remembers the maximum of ${left} increment ids. Wait ` +
            'until older ids expire, or increment without an id'
        )
      }
      made.push({
        kind: 'once',
        field,
        epoch,
        of,
        clock,
        by,
        writer: writer.writer,
        sequence: writer.sequence,
        at: writer.now
      })
      if (folded === 0) return made
    }
    made.push({
      kind: 'counter',
      field,
      epoch,
      of,
      clock,
      total: nextTotal === 0 ? 0 : nextTotal, // -0 would read back as 0
      folded: Math.max(folded, total?.folded ?? 0)
    })
    return made
  },

  read: claims => {
    const totals = latestOf(
      claims.filter(isTotal),
      ({ of }) => String(of),
      (a, b) => difference(a.clock, b.clock)
    )
    const folded = new Map(totals.map(claim => [claim.of, claim.folded]))
    const increments = latestOf(
      claims.filter(isOnce).filter(({ of, clock }) => clock >= (folded.get(of) ?? 0)),
      identityOf,
      (a, b) => a.of - b.of || difference(a.clock, b.clock)
    )
    return totals.reduce((sum, { total }) => sum + total, 0) +
      increments.reduce((sum, { by }) => sum + by, 0)
  },

  isMute: () => false,
  staysUntil: () => 0,
  isThere: () => true,
  partOf: () => undefined,
  byLife: {
    lifeOf: ({ of }) => of,
    needsOthers: ({ once }, own) => once === true || own.some(isOnce)
  },
  nameOf: claim => claim.kind === 'once' ? identityOf(claim) : '',
  sizeOf: () => 0
}

function later (a: CounterClaim, b: CounterClaim, aIsLater: boolean): number {
  return contestBest(difference(a.clock, b.clock), a.epoch - b.epoch, aIsLater)
}

/** Whether the total stands for the increment too. */
function hasFolded (total: TotalClaim, increment: OnceClaim): boolean {
  return increment.clock < total.folded && total.epoch >= increment.epoch
}

function isTotal (claim: CounterClaim): claim is TotalClaim {
  return claim.kind === 'counter'
}

function isOnce (claim: CounterClaim): claim is OnceClaim {
  return claim.kind === 'once'
}

type Identity = Pick<OnceClaim, 'writer' | 'sequence'>

function isSameIncrement (a: Identity, b: Identity): boolean {
  return a.sequence === b.sequence && a.writer === b.writer
}

function identityOf ({ writer, sequence }: Identity): string {
  return `${writer} ${sequence}`
}

interface Fold {
  /** Of the increments whose ids are forgotten now. */
  readonly sum: number
  /** The total sees to every increment that was logged before this; 0 for none. */
  readonly folded: number
  /** Those of them that are to be remembered longer: they are logged again. */
  readonly kept: readonly OnceClaim[]
}

const NOTHING: Fold = { sum: 0, folded: 0, kept: [] }

/** The increments with ids that other incarnations took, by identity. */
function copiesOf (
  claims: readonly CounterClaim[],
  incarnation: number
): Map<string, readonly number[]> {
  const copies = new Map<string, readonly number[]>()
  for (const claim of claims.filter(isOnce)) {
    if (claim.of === incarnation) continue
    const identity = identityOf(claim)
    copies.set(identity, [...copies.get(identity) ?? [], claim.of])
  }
  return copies
}

/**
 * @param total of this incarnation
 * @param remembered the increments with ids of this incarnation
 */
function foldOf (
  total: number,
  remembered: readonly OnceClaim[],
  before: readonly CounterClaim[],
  { incarnation, now, limits }: ClaimOrigin
): Fold {
  if (remembered.length === 0) return NOTHING
  const isOver = ({ at, clock }: OnceClaim): boolean =>
    clock !== Infinity && now - at >= limits.idMemoryMs * VERSION_UNITS_PER_MS
  const logged = remembered.filter(({ clock }) => clock !== Infinity)
    .sort((a, b) => a.clock - b.clock)
  // Each one that is kept takes a claim of an entry. Claims of one entry have one clock, and the
  // total sees to all of them or to none.
  const upTo = logged[Math.min(logged.length, limits.maxClaimsPerEntry >>> 1) - 1]?.clock ?? 0
  const last = logged.findLast(claim => claim.clock <= upTo && isOver(claim))
  if (last === undefined) return NOTHING
  const copies = copiesOf(before, incarnation)
  let sum = 0
  const kept: OnceClaim[] = []
  for (const claim of logged.filter(({ clock }) => clock <= last.clock)) {
    const elsewhere = copies.get(identityOf(claim)) ?? []
    if (!isOver(claim) || (elsewhere.length > 0 && elsewhere.every(of => of < incarnation))) {
      kept.push(claim)
    } else if (elsewhere.length === 0) sum += claim.by
  }
  // The sum of all of them is safe; without those that are kept it may not be.
  if (Math.abs(total + sum) > Number.MAX_SAFE_INTEGER) return NOTHING
  return { sum, folded: last.clock + 1, kept }
}
