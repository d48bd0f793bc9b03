/**
 * Parsing and matching the conditions of a query. Each condition is on one field, and all must
 * hold.
 *
 *   { country: 'France', price: { gte: 1, lt: 2 } }        a scalar means eq
 *
 * The operators are eq, in, lt, lte, gt, gte and contains. Parsing intersects the operators on a
 * field, which leaves a list of values, one range, or one element of a set or array. Numbers are
 * compared with numbers, and strings with strings by UTF-16 code units. A field that is missing or
 * of another type meets no condition.
 *
 * A condition that can never match is refused, because an empty result would hide the mistake. That
 * covers contradictory operators, and comparing a whole set with a scalar.
 *
 * A query needs an index for at least one condition. Otherwise it is refused with an error that
 * names the indexed fields, because a query that silently reads every record is fast in development
 * and fatal in production.
 */
import { LimitError, NotIndexedError, QueryError } from '../errors.js'
import type { FieldKind } from '../fields/registry.js'
import type { Limits } from '../limits.js'
import { isWithin, type RangeBound, type Ordered, type Range } from '../base/ordered-map.js'
import { describe, isPlainObject, shortened } from '../checks/arguments.js'
import { approximateBytes, checkName, type Fields } from '../base/values.js'

export type Scalar = string | number | boolean | null
export type IndexKind = 'equality' | 'range'
/** The indexed fields of a cache. */
export type IndexDeclaration = { readonly [field: string]: IndexKind }

export interface Operators {
  readonly eq?: Scalar
  readonly in?: readonly Scalar[]
  readonly lt?: Ordered
  readonly lte?: Ordered
  readonly gt?: Ordered
  readonly gte?: Ordered
  /**
   * Matches a set or array that has this element, or all of these. Cannot be combined with other
   * operators on the field.
   */
  readonly contains?: Scalar | readonly Scalar[]
}
export type Where = { readonly [field: string]: Scalar | Operators }

export type Condition = Comparison | Containment

type Comparison =
  & { readonly field: string, readonly element?: undefined }
  & (
    | { readonly values: ReadonlySet<Scalar>, readonly range?: undefined }
    | { readonly values?: undefined, readonly range: Range }
  )

interface Containment {
  readonly field: string
  readonly element: Scalar
  readonly values?: undefined
  readonly range?: undefined
}

const OPERATORS = ['eq', 'in', 'lt', 'lte', 'gt', 'gte', 'contains']
/** Fields one query has conditions on: each is checked for every candidate. */
export const MAX_QUERY_CONDITIONS = 32

/** @throws TypeError, QueryError, LimitError, ValueError, which name the unusable part */
export function parseWhere (where: unknown, limits: Limits): Condition[] {
  if (!isPlainObject(where)) {
    throw new TypeError(
      `a query must be a plain object of conditions like { country: 'France' }, got ${
        describe(where)
      }`
    )
  }
  const fields = Object.keys(where)
  if (fields.length === 0) {
    throw new QueryError('a query needs at least one condition; to read everything use scan')
  }
  if (fields.length > MAX_QUERY_CONDITIONS) {
    throw new LimitError(
      `a query on ${fields.length} fields, at most ${MAX_QUERY_CONDITIONS} are allowed`
    )
  }
  let bytes = 0
  const count = (value: Scalar): void => {
    bytes += approximateBytes(value)
    if (bytes > limits.maxQueryBytes) {
      throw new LimitError(
        `a query compares with at most about ${limits.maxQueryBytes} bytes; ask for fewer values ` +
          'at a time'
      )
    }
  }
  return fields.flatMap(field =>
    parseCondition(checkName(field, limits), where[field], count, limits)
  )
}

function parseCondition (
  field: string,
  condition: unknown,
  count: (value: Scalar) => void,
  limits: Limits
): Condition | Condition[] {
  const scalar = (path: string, value: unknown): Scalar => {
    assertScalar(path, value)
    count(value)
    return value
  }
  if (typeof condition !== 'object' || condition === null) {
    return { field, values: new Set([scalar(field, condition)]) }
  }
  if (!isPlainObject(condition)) {
    throw new TypeError(
      `${field} is compared with ${describe(condition)}; use a scalar, or an object of ${
        OPERATORS.join(', ')
      }${Array.isArray(condition) ? ` ({ in: [...] } for a list)` : ''}`
    )
  }
  if (Object.hasOwn(condition, 'contains')) {
    const [path, given] = [`${field}.contains`, condition['contains']]
    if (Object.keys(condition).length > 1) {
      throw new QueryError(
        `${path} applies to sets and arrays, and the other operators to scalars, so nothing ` +
          'can match both. Use contains alone'
      )
    }
    const elements = Array.isArray(given) ? parseList(path, given, limits) : [given]
    if (elements.length > MAX_QUERY_CONDITIONS) {
      throw new LimitError(
        `${path} lists ${elements.length} values, at most ${MAX_QUERY_CONDITIONS} are allowed`
      )
    }
    return elements.map(element => ({ field, element: scalar(path, element) }))
  }
  let values: Set<Scalar> | undefined
  const meet = (others: readonly Scalar[]): void => {
    values = new Set(values === undefined ? others : others.filter(value => values?.has(value)))
  }
  let range: Range | undefined
  for (const [operator, operand] of Object.entries(condition)) {
    const path = `${field}.${shortened(operator)}`
    if (!OPERATORS.includes(operator)) {
      throw new QueryError(`${path} is not an operator; use ${OPERATORS.join(', ')}`)
    }
    if (operator === 'eq') meet([scalar(path, operand)])
    else if (operator === 'in') {
      meet(parseList(path, operand, limits).map((value, i) => scalar(`${path}[${i}]`, value)))
    } else range = tighter(path, range, operator, scalar(path, operand))
  }
  if (values !== undefined) {
    const left = [...values].filter(value => range === undefined || isWithin(value, range))
    if (left.length === 0) throw contradiction(field)
    return { field, values: new Set(left) }
  }
  if (range === undefined) {
    throw new QueryError(`${field} has no condition; use ${OPERATORS.join(', ')}`)
  }
  if (isEmpty(range)) throw contradiction(field)
  return { field, range }
}

function isEmpty ({ from, to }: Range): boolean {
  if (from === undefined || to === undefined) return false
  return from.value === to.value ? !(from.inclusive && to.inclusive) : from.value > to.value
}

function contradiction (field: string): QueryError {
  return new QueryError(
    `no value can meet all operators on ${field} at once. To match one of several values, ` +
      'use { in: [...] }'
  )
}

function parseList (path: string, list: unknown, { maxQueryInValues }: Limits): unknown[] {
  if (!Array.isArray(list)) {
    throw new TypeError(`${path} must be an array of scalars, got ${describe(list)}`)
  }
  if (list.length === 0) {
    throw new QueryError(
      `${path} is empty, so nothing can match. Skip the query if there are no values`
    )
  }
  if (list.length > maxQueryInValues) {
    throw new LimitError(
      `${path} lists ${list.length} values, at most ${maxQueryInValues} are allowed; ask ` +
        'for fewer at a time'
    )
  }
  return Array.from(list) // This turns holes into undefined. map would skip them.
}

function assertScalar (path: string, value: unknown): asserts value is Scalar {
  if (value === null || typeof value === 'boolean') return
  if (typeof value === 'number') {
    if (!Number.isFinite(value)) {
      throw new QueryError(
        `${path} is ${value}, but only finite numbers are stored. For an open-ended range, ` +
          'leave that bound out'
      )
    }
  } else if (typeof value !== 'string') {
    throw new TypeError(
      `${path} is compared with ${describe(value)}; use a string, number, boolean or null`
    )
  } else if (!value.isWellFormed()) {
    throw new QueryError(`${path} contains a lone surrogate, which no stored string can contain`)
  }
}

function tighter (path: string, range: Range | undefined, operator: string, value: Scalar): Range {
  if (typeof value !== 'number' && typeof value !== 'string') {
    throw new TypeError(
      `${path} is compared with ${describe(value)}; only numbers and strings have an order`
    )
  }
  const type = typeof value as Range['type']
  if (range !== undefined && range.type !== type) {
    throw new QueryError(
      `${path} is a ${type}, but the other bound is a ${range.type}. Use the same type for both`
    )
  }
  const inclusive = operator.endsWith('e')
  const bound: RangeBound = { value, inclusive }
  if (operator.startsWith('g')) {
    return isTighter(range?.from, bound, value > (range?.from?.value ?? value))
      ? { ...range, type, from: bound }
      : range as Range
  }
  return isTighter(range?.to, bound, value < (range?.to?.value ?? value))
    ? { ...range, type, to: bound }
    : range as Range
}

function isTighter (known: RangeBound | undefined, bound: RangeBound, further: boolean): boolean {
  return known === undefined || further || (known.value === bound.value && !bound.inclusive)
}

/**
 * @param isSet whether a field of this record that reads as an array is a set. Default: none is
 * @throws QueryError if a set is compared with a scalar
 */
export function matches (
  fields: Fields,
  conditions: readonly Condition[],
  isSet?: (field: string) => boolean
): boolean {
  return conditions.every(condition => {
    const { field, element } = condition
    const value = Object.hasOwn(fields, field) ? fields[field] : undefined
    if (element === undefined && Array.isArray(value) && isSet?.(field) === true) {
      throw comparedSet(field)
    }
    return isMetBy(condition, value)
  })
}

export function isMetBy ({ values, range, element }: Condition, value: unknown): boolean {
  if (values !== undefined) return values.has(value as Scalar)
  if (range !== undefined) return isWithin(value, range)
  return Array.isArray(value) && value.includes(element)
}

export function comparedSet (field: string): QueryError {
  return new QueryError(
    `field ${field} is a set, so no comparison with a value can match; ask for an element with ` +
      `{ ${JSON.stringify(field)}: { "contains": ... } }`
  )
}

/** @throws QueryError if no field of this kind can meet the condition */
export function assertKindCanMeet (kind: FieldKind, condition: Condition): void {
  const { field, values, range, element } = condition
  if (kind === 'register' || kind === 'sequenced') return
  if (kind === 'document') {
    throw new QueryError(`field ${field} is a document, so nothing can match; query another field`)
  }
  if (kind === 'set') {
    if (element === undefined) throw comparedSet(field)
    if (element !== null) return
    throw new QueryError(`field ${field} is a set, which cannot contain null, so nothing can match`)
  }
  if (range?.type === 'number' || [...values ?? []].some(value => typeof value === 'number')) return
  throw new QueryError(
    `field ${field} is a ${kind}, so nothing can match; compare it with a number`
  )
}

/**
 * The conditions that an index can answer.
 * @throws NotIndexedError if there are none. It names the indexed fields
 */
export function indexed (
  conditions: readonly Condition[],
  declaration: IndexDeclaration
): Condition[] {
  const usable = conditions.filter(condition =>
    Object.hasOwn(declaration, condition.field) &&
    answers(declaration[condition.field] as IndexKind, condition)
  )
  if (usable.length > 0) return usable
  const names = Object.entries(declaration).map(([field, kind]) => `${field} (${kind})`)
  if (names.length === 0) {
    throw new NotIndexedError(
      'the cache has no index. Run millpond index add, or declare the fields to query in its ' +
        'settings, such as indexes: ' +
        `{ ${JSON.stringify(conditions[0]?.field ?? 'country')}: 'equality' }`
    )
  }
  throw new NotIndexedError(
    `no index covers a condition on ${conditions.map(({ field }) => field).join(', ')}. The ` +
      `indexed fields are ${names.join(', ')}. An equality index covers eq, in and contains, ` +
      'and a range index covers every comparison with numbers and strings. Add a condition on ' +
      'an indexed field, or add an index with millpond index add'
  )
}

function answers (kind: IndexKind, { values, range }: Condition): boolean {
  if (range !== undefined) return kind === 'range'
  if (values === undefined) return kind === 'equality'
  return [...values].every(value => isIndexable(kind, value))
}

/** Whether an index of this kind holds such a value. */
export function isIndexable (kind: IndexKind, value: unknown): value is Scalar {
  if (typeof value === 'number' || typeof value === 'string') return true
  return kind === 'equality' && (value === null || typeof value === 'boolean')
}
