/**
 * Sets.
 *
 *   add      one element, put into the set by one writer; a later add of the same element by the
 *            same writer takes its place
 *   remove   takes an add back, and every earlier add of that element by that writer. A removal
 *            names only adds it has seen, so an add it had not seen wins against it
 *
 * An add is told by the process life in which it entered and its number there, and not by the owner
 * that took it. So the copies of one add that several owners took are one claim, and the removal of
 * one takes back the others, wherever and whenever they were taken. A reset ends the adds that are
 * dated before it, whether or not it had seen them.
 *
 * Where its process has just added to the record, a removal leaves its own number as well, as if it
 * took back an add of its own. So it takes back what its process had added before, also where
 * another owner took that and it comes only now.
 *
 * Copies of a removal come late too, and an add that was made since must stay. Mostly that add is
 * dated after the removal. A removal that is dated ahead, by a fast clock or after an add of one,
 * leaves its own number, too: where that is known, a copy of the removal does nothing.
 *
 * An add with an id is dated anew by each call of its program. Its removal takes back all calls of
 * MEMORY after it, and stays longer than that: whether an element is there must not depend on
 * whether a replica has dropped the removal.
 *
 * Operations with an event time all count as those of one writer, numbered by that time. So the
 * latest of them decides about an element, in any order of arrival.
 *
 * Source: Bieniusa et al., "An Optimized Conflict-free Replicated Set" (2012).
 */
import { ownText } from '../base/own-text.js'
import { ValueError } from '../errors.js'
import type { Limits } from '../limits.js'
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { isCount, isIncarnation, isNumber } from '../checks/decoded-values.js'
import { describe } from '../checks/plain.js'
import { intervals } from '../timing.js'
import { contestBest, latestOf } from './deciding.js'
import { copyCounts } from './arguments.js'
import type { ClaimBase, ClaimOrigin, FieldKindCells } from './kind.js'
import { plainRow } from './operation-rows.js'

/** An element of a set. */
export type Element = string | number | boolean

export interface SetClaim extends ClaimBase {
  readonly kind: 'add' | 'remove'
  readonly element: Element
  /** The writer of the add, and its number there: of a removal, of the last add it takes back. */
  readonly writer: number
  readonly sequence: number
}

export interface SetKind {
  readonly claim: SetClaim
  readonly operation: {
    readonly kind: 'add' | 'remove',
    readonly field: string,
    readonly element: Element,
    /** Its event time, as a version-time. */
    readonly at?: number,
    /** Of a removal: its process may have added the element where its holder has not seen it. */
    readonly follows?: boolean
  }
  /** Each element once, in a fixed order: booleans, numbers, texts; ascending. */
  readonly value: readonly Element[]
}

/** The writer of all operations that have an event time. */
const EVENTS = 1
const MEMORY = intervals.removalMemoryMs * VERSION_UNITS_PER_MS
/** The numbers of a process life are smaller, and those of nearly all ids are not. */
const LEAST_OF_ID = 2 ** 40
const MARGIN = intervals.removalMarginMs * VERSION_UNITS_PER_MS
const AGE_ANEW = intervals.maxAgeAnewMs * VERSION_UNITS_PER_MS

export const set: FieldKindCells<SetKind> = {
  codes: { add: [6], remove: [7] }, // 1 and 2 told an add by the log of its owner
  operations: ['add', 'remove'],

  meet: (claim, other, isLater) =>
    claim.writer === other.writer && claim.element === other.element &&
      contestBest(lastWord(claim, other), claim.epoch - other.epoch, isLater) < 0
      ? undefined
      : claim,

  encode: ({ element, writer, sequence }) => [element, writer, sequence],

  decode: (kind, tuple, _, limits) => {
    const [, field, epoch, element, writer, sequence] = tuple
    return tuple.length === 6 && isElement(element, limits) && isIncarnation(writer) &&
        isCount(sequence)
      ? { kind, field, epoch, element, writer, sequence }
      : null
  },

  check: (kind, field, raw, limits) => {
    const { element, follows } = raw
    const mark = copyCounts(raw, ['at'], kind === 'remove' && follows === true ? { follows } : {})
    if (Object.is(element, -0)) return { kind, field, element: 0, ...mark }
    if (!isElement(element, limits) || (typeof element === 'string' && !element.isWellFormed())) {
      throw new ValueError(
        `set ${field} cannot hold ${describe(element)}. An element must be a boolean, a ` +
          `finite number or a string of at most ${limits.maxElementLength} characters`
      )
    }
    return {
      kind,
      field,
      element: typeof element === 'string' ? ownText(element) : element,
      ...mark
    }
  },

  make: ({ kind, field, element, follows, at }, before, _, origin) => {
    if (at !== undefined) return claimsOfEvent({ kind, field, element, at }, before, origin)
    const { writer, sequence, version, now } = origin
    if (kind === 'remove') {
      const isTaken = before.some(claim =>
        claim.kind === kind && claim.writer === writer && claim.sequence >= sequence
      )
      if (isTaken) return []
      // One that is dated later came after the call: this may be a copy of it (SPEC E9).
      const seen = before.filter(claim =>
        claim.kind === 'add' && claim.epoch <= version && !isLaterCall(claim, origin)
      ).map((claim): SetClaim => ({ ...claim, kind, epoch: version }))
      const own = { kind, field, epoch: version, element, writer, sequence }
      return version > now || follows === true
        ? [...seen.filter(claim => claim.writer !== writer), own]
        : seen
    }
    const add = { kind, field, epoch: version, element, writer, sequence }
    // Its program has called an add again with its id, and the add was taken back in between.
    const isRemoved = before.some(claim =>
      claim.writer === writer && claim.kind === 'remove' && lastWord(claim, add) > 0
    )
    return isRemoved ? [] : [add]
  },

  read: claims => {
    const elements = elementsOf(claims)
    if (elements.size === 0) return undefined
    return Object.freeze(
      [...elements].sort((a, b) =>
        typeof a === typeof b ? (a < b ? -1 : 1) : typeof a < typeof b ? -1 : 1
      )
    )
  },

  isMute: ({ kind }) => kind === 'remove',
  staysUntil: ({ kind, epoch, sequence }) =>
    kind === 'remove' && sequence >= LEAST_OF_ID ? epoch + MEMORY + MARGIN : 0,
  // A removal may hide a copy of its add that is dated later, and lives.
  isThere: claims => claims.every(({ kind }) => kind === 'add') || elementsOf(claims).size > 0,
  partOf: ({ element }) => element,
  nameOf,
  sizeOf: () => 0
}

/** At equal times the add wins. A removal also takes back the earlier adds that it has seen. */
function claimsOfEvent (
  { kind, field, element, at }: SetKind['operation'] & { readonly at: number },
  before: readonly SetClaim[],
  origin: ClaimOrigin
): SetClaim[] {
  if (origin.isPurged(field, { ...plainRow(at, 0), isEvent: true })) return []
  if (kind === 'add') return [{ kind, field, epoch: at, element, writer: EVENTS, sequence: at }]
  const seen = before.filter(it => it.kind === 'add' && it.writer !== EVENTS && it.epoch < at)
    .map((claim): SetClaim => ({ ...claim, kind, epoch: at }))
  const own = { kind, field, epoch: at, element, writer: EVENTS, sequence: at - 1 }
  return at === 0 ? seen : [...seen, own]
}

/** Few elements have both an add and a removal: only their claims are held against each other. */
function elementsOf (claims: readonly SetClaim[]): Set<Element> {
  const [elements, contested] = [new Set<Element>(), new Set<Element>()]
  for (const { kind, element } of claims) if (kind === 'add') elements.add(element)
  for (const { kind, element } of claims) {
    if (kind === 'remove' && elements.delete(element)) contested.add(element)
  }
  if (contested.size === 0) return elements
  const rivals = claims.filter(({ element }) => contested.has(element))
  for (const { kind, element } of latestOf(rivals, nameOf, lastWord)) {
    if (kind === 'add') elements.add(element)
  }
  return elements
}

/** Whether a removal takes the place of an add, or hides it while both live. */
export function takesBack (removal: SetClaim, add: SetClaim): boolean {
  return removal.field === add.field && removal.writer === add.writer &&
    removal.element === add.element && lastWord(removal, add) > 0
}

/** Whether the process that called an operation has made the claim later. */
export function isLaterCall (
  claim: SetClaim,
  { writer, sequence }: { readonly writer: number, readonly sequence: number }
): boolean {
  return claim.writer === writer && claim.sequence > sequence
}

/**
 * Whether an add has to be dated anew: it has an id, and was called so long ago that its removal
 * may be dropped by now.
 * @returns the date above which the new one has to lie; 0 where the add can be taken as it is
 */
export function tooOldToTake (sequence: number, version: number, now: number): number {
  return sequence >= LEAST_OF_ID && version < now - MARGIN ? now - AGE_ANEW : 0
}

function nameOf ({ writer, element }: SetClaim): string {
  return `${writer} ${typeof element} ${String(element)}`
}

/** Above 0 where `a` has the last word: a removal has it for MEMORY about the add that it names. */
function lastWord (a: SetClaim, b: SetClaim): number {
  return a.sequence - b.sequence || holdsUntil(a) - holdsUntil(b) ||
    Number(a.kind === 'remove') - Number(b.kind === 'remove')
}

function holdsUntil ({ kind, epoch }: SetClaim): number {
  return kind === 'remove' ? epoch + MEMORY : epoch
}

function isElement (value: unknown, limits: Limits): value is Element {
  return typeof value === 'string'
    ? value.length <= limits.maxElementLength
    : typeof value === 'boolean' || isNumber(value)
}
