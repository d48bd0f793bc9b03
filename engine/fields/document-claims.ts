/**
 * The stored form of a document: Yjs updates in field states (SPEC E34). This part does not load
 * Yjs.
 *
 * The updates that one replica accepts in one generation of a document form a series, numbered from
 * 1. The numbers are not dots, so they survive splits, exports and writer compaction.
 *
 *   update   the updates `first` to `last` of a series, combined. It replaces those in that
 *            range. A large one is cut into parts, and counts once all parts have arrived
 *   merged   says that the series up to `last` is in a snapshot, and replaces that range
 *
 * A snapshot is an update that contains the whole document. It is logged before its `merged`
 * states, so no replica drops an update before it has the snapshot.
 */
import type { FieldStateBase } from './kind.js'

interface SeriesFieldState extends FieldStateBase {
  /** The incarnation of the replica. It identifies the series, with `epoch` as the generation. */
  readonly origin: number
  readonly last: number
  /** In a snapshot and its `merged` states, greater than in all earlier snapshots. Otherwise 0. */
  readonly round: number
}

export interface UpdateState extends SeriesFieldState {
  readonly kind: 'update'
  readonly first: number
  readonly part: number
  readonly parts: number
  readonly bytes: Uint8Array
}

export interface MergedState extends SeriesFieldState {
  readonly kind: 'merged'
}

export type DocumentState = UpdateState | MergedState

/** All parts of an update, in order. */
export type StoredUpdate = readonly [UpdateState, ...UpdateState[]]

export interface Series {
  readonly epoch: number
  readonly origin: number
  /** In order. */
  readonly updates: readonly StoredUpdate[]
  /** The number up to which no update is missing. */
  readonly complete: number
  /** The greatest number in use, including updates with missing parts. */
  readonly last: number
}

export function isDocumentState (fieldState: FieldStateBase): fieldState is DocumentState {
  return fieldState.kind === 'update' || fieldState.kind === 'merged'
}

export function seriesName ({ epoch, origin }: Pick<Series, 'epoch' | 'origin'>): string {
  return `${epoch} ${origin}`
}

/** Whether `other` contains all of `fieldState`, and is not merely a duplicate of it. */
export function isReplaced (fieldState: DocumentState, other: DocumentState): boolean {
  if (fieldState.origin !== other.origin || fieldState.epoch !== other.epoch) return false
  if (other.kind === 'merged') {
    return fieldState.kind === 'merged' && fieldState.last === other.last
      ? fieldState.round < other.round
      : fieldState.last <= other.last
  }
  return fieldState.kind === 'update' && other.first <= fieldState.first && fieldState.last <= other.last &&
    other.last - other.first > fieldState.last - fieldState.first
}

export function isSame (a: DocumentState, b: DocumentState): boolean {
  if (a.last !== b.last || a.origin !== b.origin || a.epoch !== b.epoch) return false
  return a.kind === 'merged' || b.kind === 'merged'
    ? a.kind === b.kind && a.round === b.round
    : a.first === b.first && a.part === b.part
}

/** @returns the series, in an order that is the same on every replica */
export function seriesOf (fieldStates: readonly DocumentState[]): Series[] {
  const sorted = fieldStates.toSorted((a, b) =>
    a.epoch - b.epoch || a.origin - b.origin || a.last - b.last ||
    (a.kind === 'update' && b.kind === 'update' ? a.part - b.part : 0)
  )
  const all: Array<{ -readonly [K in keyof Series]: Series[K] } & { updates: StoredUpdate[] }> = []
  for (const [at, fieldState] of sorted.entries()) {
    const { epoch, origin, last } = fieldState
    let series = all.at(-1)
    if (series?.epoch !== epoch || series.origin !== origin) {
      all.push(series = { epoch, origin, updates: [], complete: 0, last })
    }
    series.last = last
    if (fieldState.kind === 'merged') series.complete = last
    else if (fieldState.part === 0) {
      const parts = sorted.slice(at, at + fieldState.parts)
      const isWhole = parts.length === fieldState.parts &&
        parts.every((it, part) => isSame(it, part === 0 ? fieldState : { ...fieldState, part }))
      if (!isWhole) continue
      series.updates.push(parts as unknown as StoredUpdate)
      if (fieldState.first <= series.complete + 1) series.complete = last
    }
  }
  return all
}

export function bytesOfUpdate (parts: StoredUpdate): Uint8Array {
  return parts.length === 1 ? parts[0].bytes : Buffer.concat(parts.map(({ bytes }) => bytes))
}

/**
 * A generation is the time at which a document was created, and a later delete ends it. Writers
 * that create it at the same time share one document, which has the earliest of their times.
 * @returns Infinity if there is no document
 */
export function generationOf (fieldStates: readonly DocumentState[]): number {
  return fieldStates.reduce((least, { epoch }) => Math.min(least, epoch), Infinity)
}
