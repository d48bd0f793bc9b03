/**
 * How a document is stored: as Yjs updates, in claims (SPEC E34). Nothing here needs Yjs.
 *
 * The updates that one replica accepts in one generation of a document are a series, numbered from
 * 1. Numbers are not dots, so they survive splits, exports and the compaction of writers.
 *
 *   update   the updates `first` to `last` of a series, as one. It replaces those in that range.
 *            A large one is cut into parts, and counts once all of them are there
 *   merged   says that the series up to `last` is in a snapshot, and replaces it
 *
 * A snapshot is an update with the whole document. It is logged before the `merged` claims that go
 * with it, so no replica drops an update before it has the snapshot.
 */
import type { ClaimBase } from './kind.js'

interface SeriesClaim extends ClaimBase {
  /** The incarnation of the replica. With `epoch`, the generation, it names the series. */
  readonly origin: number
  readonly last: number
  /** Of a snapshot and its `merged` claims: above that of all earlier ones. Otherwise 0. */
  readonly round: number
}

export interface UpdateClaim extends SeriesClaim {
  readonly kind: 'update'
  readonly first: number
  readonly part: number
  readonly parts: number
  readonly bytes: Uint8Array
}

export interface MergedClaim extends SeriesClaim {
  readonly kind: 'merged'
}

export type DocumentClaim = UpdateClaim | MergedClaim

/** All parts of an update, in order. */
export type StoredUpdate = readonly [UpdateClaim, ...UpdateClaim[]]

export interface Series {
  readonly epoch: number
  readonly origin: number
  /** In order. */
  readonly updates: readonly StoredUpdate[]
  /** The number up to which no update is missing. */
  readonly complete: number
  /** The greatest number in use, also by an update of which parts are missing. */
  readonly last: number
}

export function isDocumentClaim (claim: ClaimBase): claim is DocumentClaim {
  return claim.kind === 'update' || claim.kind === 'merged'
}

export function seriesName ({ epoch, origin }: Pick<Series, 'epoch' | 'origin'>): string {
  return `${epoch} ${origin}`
}

/** Whether `other` has all that `claim` has, and is not the same claim again. */
export function isReplaced (claim: DocumentClaim, other: DocumentClaim): boolean {
  if (claim.origin !== other.origin || claim.epoch !== other.epoch) return false
  if (other.kind === 'merged') {
    return claim.kind === 'merged' && claim.last === other.last
      ? claim.round < other.round
      : claim.last <= other.last
  }
  return claim.kind === 'update' && other.first <= claim.first && claim.last <= other.last &&
    other.last - other.first > claim.last - claim.first
}

export function isSame (a: DocumentClaim, b: DocumentClaim): boolean {
  if (a.last !== b.last || a.origin !== b.origin || a.epoch !== b.epoch) return false
  return a.kind === 'merged' || b.kind === 'merged'
    ? a.kind === b.kind && a.round === b.round
    : a.first === b.first && a.part === b.part
}

/** @returns them in an order that is the same on every replica */
export function seriesOf (claims: readonly DocumentClaim[]): Series[] {
  const sorted = claims.toSorted((a, b) =>
    a.epoch - b.epoch || a.origin - b.origin || a.last - b.last ||
    (a.kind === 'update' && b.kind === 'update' ? a.part - b.part : 0)
  )
  const all: Array<{ -readonly [K in keyof Series]: Series[K] } & { updates: StoredUpdate[] }> = []
  for (const [at, claim] of sorted.entries()) {
    const { epoch, origin, last } = claim
    let series = all.at(-1)
    if (series?.epoch !== epoch || series.origin !== origin) {
      all.push(series = { epoch, origin, updates: [], complete: 0, last })
    }
    series.last = last
    if (claim.kind === 'merged') series.complete = last
    else if (claim.part === 0) {
      const parts = sorted.slice(at, at + claim.parts)
      const isWhole = parts.length === claim.parts &&
        parts.every((it, part) => isSame(it, part === 0 ? claim : { ...claim, part }))
      if (!isWhole) continue
      series.updates.push(parts as unknown as StoredUpdate)
      if (claim.first <= series.complete + 1) series.complete = last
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
export function generationOf (claims: readonly DocumentClaim[]): number {
  return claims.reduce((least, { epoch }) => Math.min(least, epoch), Infinity)
}
