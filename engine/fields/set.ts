/**
 * The field kind `set`: an observed-remove set in which a concurrent add wins.
 *
 *   add      one element, added by one writer. A later add of that element by the same
 *            writer supersedes it
 *   remove   cancels an add, and every earlier add of that element by that writer. A removal
 *            names only adds that it has seen, so an unseen add wins against it
 *
 * An add is identified by the incarnation in which it entered and its sequence number there, not by
 * the replica that accepted it. If several replicas accept the same add, the duplicates are one
 * state, and removing one removes all. A field clear ends all adds with an earlier timestamp,
 * whether or not it had seen them.
 *
 * If the calling process has recently added to the record, a removal also records its own sequence
 * number, as if it cancelled an add with that number. It thus cancels the earlier adds of its
 * process, even one that another replica accepted and that arrives only later.
 *
 * A duplicate of a removal can arrive late too, and an add that was made in between must survive.
 * Usually that add has a later timestamp. But a removal's timestamp can lie in the future, because
 * of a fast clock or because it follows an add from one. Such a removal also records its own
 * sequence number, so a replica that has it ignores the duplicate.
 *
 * An add with an id gets a new timestamp each time the application repeats it. Its removal cancels
 * all repeats within REMOVAL_MEMORY, and is kept for longer than that. Whether an element is in the
 * set must not depend on whether a replica has purged the removal.
 *
 * All operations with an event time count as those of one writer, with that time as their sequence
 * number. The latest of them therefore decides about an element, in any order of arrival.
 *
 * Source: Bieniusa et al., "An Optimized Conflict-free Replicated Set" (2012).
 */
import { detachedText } from '../base/bytes.js'
import { ValueError } from '../errors.js'
import type { Limits } from '../limits.js'
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { isCount, isIncarnation, isNumber } from '../checks/decoded-values.js'
import { describe } from '../checks/arguments.js'
import { intervals } from '../timing.js'
import { decideWinner, latestOf, copyCounts, type FieldStateBase, type OperationOrigin,
  type FieldKindDefinition } from './kind.js'
import { plainRow } from './operation-rows.js'

/** An element of a set. */
export type Element = string | number | boolean

export interface SetState extends FieldStateBase {
  readonly kind: 'add' | 'remove'
  readonly element: Element
  /** With `sequence`, it identifies the add. In a removal, that is the last add that it cancels. */
  readonly writer: number
  readonly sequence: number
}

export interface SetKind {
  readonly claim: SetState
  readonly operation: {
    readonly kind: 'add' | 'remove',
    readonly field: string,
    readonly element: Element,
    /** The event time, in microseconds. */
    readonly at?: number,
    /** Set on a removal if its process may have made an add that this replica has not seen. */
    readonly follows?: boolean
  }
  /** The distinct elements: booleans, then numbers, then strings, each in ascending order. */
  readonly value: readonly Element[]
}

/** The writer of all operations that have an event time. */
const EVENT_WRITER = 1
const REMOVAL_MEMORY = intervals.removalMemoryMs * VERSION_UNITS_PER_MS
/** Sequence numbers of an incarnation are below this. Those of nearly all ids are not. */
const MIN_ID_SEQUENCE = 2 ** 40
const REMOVAL_MARGIN = intervals.removalMarginMs * VERSION_UNITS_PER_MS
/**
 * The greatest age of an add with an id after it is restamped. It is well below removalMarginMs, so
 * that the add is not too old again when it reaches its replica.
 */
const MAX_RESTAMPED_AGE_MS = 30_000

const MAX_RESTAMPED_AGE = MAX_RESTAMPED_AGE_MS * VERSION_UNITS_PER_MS

export const set: FieldKindDefinition<SetKind> = {
  codes: { add: [6], remove: [7] }, // codes 1 and 2 identified an add by the log of its replica
  operations: ['add', 'remove'],

  meet: (fieldState, other, isLater) =>
    fieldState.writer === other.writer && fieldState.element === other.element &&
      decideWinner(comparePrecedence(fieldState, other), fieldState.epoch - other.epoch, isLater) <
        0
      ? undefined
      : fieldState,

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
    const options = copyCounts(
      raw,
      ['at'],
      kind === 'remove' && follows === true ? { follows } : {}
    )
    if (Object.is(element, -0)) return { kind, field, element: 0, ...options }
    if (!isElement(element, limits) || (typeof element === 'string' && !element.isWellFormed())) {
      throw new ValueError(
        `set ${field} cannot hold ${describe(element)}. An element must be a boolean, a ` +
          `finite number or a string of at most ${limits.maxElementLength} characters`
      )
    }
    return {
      kind,
      field,
      element: typeof element === 'string' ? detachedText(element) : element,
      ...options
    }
  },

  make: ({ kind, field, element, follows, at }, before, _, origin) => {
    if (at !== undefined) return fieldStatesOfEvent({ kind, field, element, at }, before, origin)
    const { writer, sequence, version, now } = origin
    if (kind === 'remove') {
      const isDuplicate = before.some(fieldState =>
        fieldState.kind === kind && fieldState.writer === writer && fieldState.sequence >= sequence
      )
      if (isDuplicate) return []
      // Spare adds with a later timestamp, since this removal may be a late duplicate (SPEC E9).
      const seen = before.filter(fieldState =>
        fieldState.kind === 'add' && fieldState.epoch <= version && !isLaterCall(fieldState, origin)
      ).map((fieldState): SetState => ({ ...fieldState, kind, epoch: version }))
      const own = { kind, field, epoch: version, element, writer, sequence }
      return version > now || follows === true
        ? [...seen.filter(fieldState => fieldState.writer !== writer), own]
        : seen
    }
    const add = { kind, field, epoch: version, element, writer, sequence }
    // The application may have repeated an add with an id, which was removed in between.
    const isRemoved = before.some(fieldState =>
      fieldState.writer === writer && fieldState.kind === 'remove' &&
      comparePrecedence(fieldState, add) > 0
    )
    return isRemoved ? [] : [add]
  },

  read: fieldStates => {
    const elements = elementsOf(fieldStates)
    if (elements.size === 0) return undefined
    return Object.freeze(
      [...elements].sort((a, b) =>
        typeof a === typeof b ? (a < b ? -1 : 1) : typeof a < typeof b ? -1 : 1
      )
    )
  },

  onlyHides: ({ kind }) => kind === 'remove',
  staysUntil: ({ kind, epoch, sequence }) =>
    kind === 'remove' && sequence >= MIN_ID_SEQUENCE ? epoch + REMOVAL_MEMORY + REMOVAL_MARGIN : 0,
  // A removal may hide a duplicate of its add that has a later timestamp and is still live.
  isThere: fieldStates =>
    fieldStates.every(({ kind }) => kind === 'add') || elementsOf(fieldStates).size > 0,
  partOf: ({ element }) => element,
  nameOf,
  sizeOf: () => 0
}

/** At equal times the add wins. A removal also cancels the earlier adds that it has seen. */
function fieldStatesOfEvent (
  { kind, field, element, at }: SetKind['operation'] & { readonly at: number },
  before: readonly SetState[],
  origin: OperationOrigin
): SetState[] {
  if (origin.isPurged(field, { ...plainRow(at, 0), isEvent: true })) return []
  if (kind === 'add') {
    return [{ kind, field, epoch: at, element, writer: EVENT_WRITER, sequence: at }]
  }
  const seen = before.filter(it => it.kind === 'add' && it.writer !== EVENT_WRITER && it.epoch < at)
    .map((fieldState): SetState => ({ ...fieldState, kind, epoch: at }))
  const own = { kind, field, epoch: at, element, writer: EVENT_WRITER, sequence: at - 1 }
  return at === 0 ? seen : [...seen, own]
}

/** Few elements have both an add and a removal, and only their states need to be compared. */
function elementsOf (fieldStates: readonly SetState[]): Set<Element> {
  const [elements, contested] = [new Set<Element>(), new Set<Element>()]
  for (const { kind, element } of fieldStates) if (kind === 'add') elements.add(element)
  for (const { kind, element } of fieldStates) {
    if (kind === 'remove' && elements.delete(element)) contested.add(element)
  }
  if (contested.size === 0) return elements
  const competitors = fieldStates.filter(({ element }) => contested.has(element))
  for (const { kind, element } of latestOf(competitors, nameOf, comparePrecedence)) {
    if (kind === 'add') elements.add(element)
  }
  return elements
}

/** Whether a removal supersedes an add, or hides it while both stay live. */
export function cancelsAdd (removal: SetState, add: SetState): boolean {
  return removal.field === add.field && removal.writer === add.writer &&
    removal.element === add.element && comparePrecedence(removal, add) > 0
}

/** Whether the state comes from a later call of the process that made this operation. */
export function isLaterCall (
  fieldState: SetState,
  { writer, sequence }: { readonly writer: number, readonly sequence: number }
): boolean {
  return fieldState.writer === writer && fieldState.sequence > sequence
}

/**
 * Decides whether an add must be restamped. That is so if it has an id, and is so old that its
 * removal may have been purged.
 * @returns the time that the new timestamp must exceed, or 0 if the add can be accepted as it is
 */
export function restampBoundOf (sequence: number, version: number, now: number): number {
  return sequence >= MIN_ID_SEQUENCE && version < now - REMOVAL_MARGIN ? now - MAX_RESTAMPED_AGE : 0
}

function nameOf ({ writer, element }: SetState): string {
  return `${writer} ${typeof element} ${String(element)}`
}

/** Positive if `a` wins. A removal wins against repeats of its add for REMOVAL_MEMORY. */
function comparePrecedence (a: SetState, b: SetState): number {
  return a.sequence - b.sequence || holdsUntil(a) - holdsUntil(b) ||
    Number(a.kind === 'remove') - Number(b.kind === 'remove')
}

function holdsUntil ({ kind, epoch }: SetState): number {
  return kind === 'remove' ? epoch + REMOVAL_MEMORY : epoch
}

function isElement (value: unknown, limits: Limits): value is Element {
  return typeof value === 'string'
    ? value.length <= limits.maxElementLength
    : typeof value === 'boolean' || isNumber(value)
}
