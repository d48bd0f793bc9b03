/**
 * Finding the kind of a field state, a code or an operation. The tables are built once from the
 * registry, so a lookup is one property access and allocates nothing.
 */
import type { FieldStateBase, FieldKindDefinition, KindTypes } from './kind.js'
import { KINDS, type FieldState, type CrdtKind, type FieldKind, type Operation } from './kinds.js'

interface AnyKind extends KindTypes {
  readonly claim: FieldState
  readonly operation: Operation
}

/** A field kind with its specific types erased. */
export interface Kind extends Omit<FieldKindDefinition<AnyKind>, 'codes' | 'operations'> {
  readonly name: CrdtKind
  /** Its position in the registry, which is its priority when a field is read. */
  readonly rank: number
}

/** A type of field state, with its code in encoded entries. */
export interface CodedFieldState {
  readonly claim: FieldState['kind']
  readonly code: number
  readonly kind: Kind
}

const LIST: readonly Kind[] = Object.freeze(
  (Object.keys(KINDS) as CrdtKind[]).map((name, rank) =>
    Object.freeze({ ...KINDS[name], name, rank })
  )
)

const CODED: readonly CodedFieldState[] = LIST.flatMap(kind =>
  Object.entries<readonly number[]>(KINDS[kind.name].codes).flatMap(([fieldState, codes]) =>
    codes.map(code => ({ claim: fieldState as FieldState['kind'], code, kind }))
  )
)

/** Each type of field state, with the code that is written for it. */
const FIELD_STATES = tableOf(
  CODED.filter((coded, i) => coded.claim !== CODED[i - 1]?.claim).map(it => [it.claim, it] as const)
)

const OPERATIONS = tableOf(
  LIST.flatMap(kind => KINDS[kind.name].operations.map(operation => [operation, kind] as const))
)

const BY_CODE: ReadonlyArray<CodedFieldState | undefined> = byCode(CODED)

/** The kinds that a schema may declare, in the order of their codes. */
export const FIELD_KINDS: readonly FieldKind[] = Object.freeze(
  ['register', ...new Set(BY_CODE.flatMap(coded => coded?.kind.name ?? []))] as const
)

/** The table has no prototype, so a lookup by any name finds only what was added. */
function tableOf<T extends object> (
  entries: ReadonlyArray<readonly [name: string, item: T]>
): { readonly [name: string]: T } {
  const table = Object.create(null) as Record<string, T>
  for (const [name, item] of entries) {
    if (name in table) throw new Error(`${name} belongs to two kinds of fields`)
    table[name] = Object.freeze(item)
  }
  return Object.freeze(table)
}

function byCode (fieldStates: readonly CodedFieldState[]): ReadonlyArray<CodedFieldState | undefined> {
  const table: Array<CodedFieldState | undefined> = []
  for (const coded of fieldStates) {
    if (table[coded.code] !== undefined) {
      throw new Error(`code ${coded.code} stands for two kinds of field states`)
    }
    table[coded.code] = coded
  }
  return Object.freeze(Array.from(table))
}

/** The field kind to which a state belongs. */
export function kindOf (fieldState: FieldStateBase): Kind {
  return (FIELD_STATES[fieldState.kind] as CodedFieldState).kind
}

export function codeOf (fieldState: FieldStateBase): number {
  return (FIELD_STATES[fieldState.kind] as CodedFieldState).code
}

/** Undefined for a code that this release does not know. */
export function fieldStateOfCode (code: number): CodedFieldState | undefined {
  return BY_CODE[code]
}

/** The field kind to which an operation belongs. */
export function kindOfOperation (operation: Operation['kind']): Kind {
  return OPERATIONS[operation] as Kind
}

/** Returns undefined if this release does not know the operation. */
export function findKindOfOperation (operation: unknown): Kind | undefined {
  return typeof operation === 'string' ? OPERATIONS[operation] : undefined
}
