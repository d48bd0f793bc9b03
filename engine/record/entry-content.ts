/**
 * A snapshot of the fields and field states that entries hold, taken before a merge removes any.
 */
import type { FieldState } from '../fields/kinds.js'
import { kindOf } from '../fields/lookup.js'
import { fieldStatesOf } from './crowds.js'
import type { Entry } from './entry.js'

export interface EntryContent {
  readonly fields: ReadonlySet<string>
  /** Those of the fields that are not unset. */
  readonly values: ReadonlySet<string>
  /** Keyed by nameOfFieldState. */
  readonly fieldStates: ReadonlyMap<string, FieldState>
}

export function contentOf (entries: readonly Entry[]): EntryContent {
  return {
    fields: new Set(entries.flatMap(({ shape }) => shape.names)),
    values: new Set(entries.flatMap(({ shape }) => shape.names.slice(0, shape.set))),
    fieldStates: new Map(entries.flatMap(fieldStatesOf).map(fieldState => [nameOfFieldState(fieldState), fieldState]))
  }
}

/** A name that distinguishes the field states of one entry. */
export function nameOfFieldState (fieldState: FieldState): string {
  return JSON.stringify([fieldState.kind, fieldState.field, kindOf(fieldState).nameOf(fieldState)])
}
