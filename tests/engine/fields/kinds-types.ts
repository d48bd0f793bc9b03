/**
 * The compiler refuses a field kind whose cells are not all filled. Nothing here runs: `npm run
 * check` fails when a line is no error that is marked as one, or the other way round.
 */
import { counter, type CounterKind } from '../../../engine/fields/aggregates.js'
import type { FieldKindDefinition } from '../../../engine/fields/kind.js'
import { KINDS, type FieldState, type FieldKind, type Kinds,
  type Operation } from '../../../engine/fields/registry.js'

type Same<A, B> = [A] extends [B] ? [B] extends [A] ? true : false : false
function same<A, B> (_: Same<A, B>): void {}

type Cells = FieldKindDefinition<CounterKind>
declare function whole (cells: Cells): void
declare function without<C extends keyof Cells> (cell: C): Omit<Cells, C>

/** Each cell that a kind has to fill. */
export function cells (): void {
  same<
    keyof Cells,
    | 'codes'
    | 'operations'
    | 'meet'
    | 'encode'
    | 'decode'
    | 'check'
    | 'make'
    | 'read'
    | 'onlyHides'
    | 'staysUntil'
    | 'isThere'
    | 'partOf'
    | 'nameOf'
    | 'sizeOf'
  >(true)
  whole(counter)
  // @ts-expect-error without codes its field states have no form in bytes
  whole(without('codes'))
  // @ts-expect-error without operations nothing can be done to it
  whole(without('operations'))
  // @ts-expect-error without meet replicas would not agree
  whole(without('meet'))
  // @ts-expect-error without encode it does not travel
  whole(without('encode'))
  // @ts-expect-error a field state of three parts is one that no release writes (SPEC E26)
  whole({ ...counter, encode: () => [] })
  // @ts-expect-error without decode it stops the replication of its shard
  whole(without('decode'))
  // @ts-expect-error without check anything could enter
  whole(without('check'))
  // @ts-expect-error without make its operations do nothing
  whole(without('make'))
  // @ts-expect-error without read it has no value
  whole(without('read'))
  // @ts-expect-error without onlyHides it cannot be told when its field states may be dropped
  whole(without('onlyHides'))
  // @ts-expect-error without staysUntil a field state may be dropped that is still needed
  whole(without('staysUntil'))
  // @ts-expect-error without isThere each write would have to read the field
  whole(without('isThere'))
  // @ts-expect-error without partOf an operation on a large field would look at all of it
  whole(without('partOf'))
  // @ts-expect-error without nameOf a reset cannot tell its field states apart
  whole(without('nameOf'))
  // @ts-expect-error without sizeOf an entry can outgrow its bound
  whole(without('sizeOf'))
  // @ts-expect-error a kind of field state without a code
  whole({ ...counter, codes: {} })
  // @ts-expect-error an operation of another kind
  whole({ ...counter, operations: ['add'] })
}

/** A kind with a line in the union only, or in the registry only. */
export function lines (): void {
  const { counter: _, ...left } = KINDS
  const registry = (kinds: typeof KINDS): unknown => kinds
  // @ts-expect-error a kind of the union that has no line in the registry
  registry(left)
  registry({
    ...KINDS,
    // @ts-expect-error a kind in the registry that is none of the union
    flag: counter
  })
  // @ts-expect-error the line of another kind
  registry({ ...KINDS, max: counter })
}

/** The unions of field states, operations and kinds follow from the one union of kinds. */
export function unions (): void {
  same<FieldKind, 'register' | keyof Kinds>(true)
  same<
    FieldState['kind'],
    'counter' | 'expiry' | 'add' | 'remove' | 'max' | 'min' | 'sequenced' | 'update' | 'merged'
  >(true)
  same<Operation['kind'], 'increment' | 'add' | 'remove' | 'max' | 'min' | 'sequenced' | 'edit'>(
    true
  )
}
