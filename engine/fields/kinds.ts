/**
 * The registry of field kinds: each has one line in `Kinds`, with its types, and one in `KINDS`,
 * with its cells (kind.ts). Everything that goes by kind is derived from these two: the codes of
 * field states, which operation belongs to which kind, what a schema may declare, and which kind is
 * read where writers used a field as several.
 *
 *   invariants   a line is never moved: the order is the order of reading, which has to be the same
 *                on every node; a new kind goes last. Codes are never changed or used again
 *
 * A new kind raises the envelope version, so that it never reaches a node that cannot read it.
 */
import { counter, max, min, type CounterKind, type ExtremeKind } from './aggregates.js'
import { document, type DocumentKind } from './document.js'
import type { FieldKindDefinition } from './kind.js'
import { sequenced, type SequencedKind } from './sequenced.js'
import { set, type SetKind } from './set.js'
import type { Value } from '../base/values.js'

export interface Kinds {
  readonly sequenced: SequencedKind
  readonly set: SetKind
  readonly counter: CounterKind
  readonly max: ExtremeKind<'max'>
  readonly min: ExtremeKind<'min'>
  readonly document: DocumentKind
}

/** The field kinds other than register. */
export type CrdtKind = keyof Kinds
export type FieldKind = 'register' | CrdtKind
export type FieldState = Kinds[CrdtKind]['claim']
export type Operation = Kinds[CrdtKind]['operation']
/** The type of the value that each field kind is read as. */
export type ValueOfKind =
  & { readonly register: Value }
  & {
    readonly [kind in CrdtKind]: Kinds[kind]['value']
  }

export const KINDS: { readonly [kind in CrdtKind]: FieldKindDefinition<Kinds[kind]> } = Object
  .freeze({ sequenced, set, counter, max, min, document })
