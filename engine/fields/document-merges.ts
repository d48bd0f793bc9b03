/**
 * The claims that a replica logs for an update of a document. Usually that is the update alone.
 * Now and then it is merged with earlier ones, so that the stored size follows the document:
 *
 * - Every 32nd update of a series is merged with the 31 before it, every 1,024th with 1,023, and so
 *   on. That keeps the claims few, and costs little.
 * - Once enough has changed, the whole document is written as a snapshot. Only that frees the
 *   space of deleted content.
 */
import { listOf } from '../base/pieces.js'
import type { Limits } from '../limits.js'
import { yjs } from '../yjs/load.js'
import { bytesOfUpdate, seriesOf, type DocumentClaim, type MergedClaim, type Series,
  type StoredUpdate, type UpdateClaim } from './document-claims.js'
import type { CachedDocument } from './loaded-documents.js'

const RANGE = 32
/** About what a claim and its entry take beside the update. */
const CLAIM_BYTES = 48
/**
 * A snapshot is due when the changes reach this share of the last one. Its author goes first, so
 * that replicas seldom write one at the same time.
 */
const DUE = { author: { share: 1 / 6, bytes: 1024 }, others: { share: 1 / 4, bytes: 2048 } }

export type UpdateHead = Pick<UpdateClaim, 'field' | 'epoch' | 'origin'>

/** @param document has the update and all of `before` */
export function claimsOfUpdate (
  update: Uint8Array,
  head: UpdateHead,
  before: readonly DocumentClaim[],
  document: CachedDocument,
  limits: Limits
): DocumentClaim[] {
  const Y = yjs()
  const all = seriesOf(before)
  const own = all.find(({ epoch, origin }) => epoch === head.epoch && origin === head.origin)
  const last = (own?.last ?? 0) + 1
  const claim = { kind: 'update', ...head, first: last, last, round: 0 } as const
  if (isSnapshotDue(all, head.origin, update.length + document.deleted)) {
    const round = before.reduce((most, it) => Math.max(most, it.round), 0) + 1
    // Every series gets a new claim, so that none outlives the snapshot that it refers to.
    const merged = all.map((series): MergedClaim => ({
      kind: 'merged',
      field: head.field,
      epoch: series.epoch,
      origin: series.origin,
      last: series === own ? series.last : series.complete,
      round
    }))
    document.deleted = 0
    return [
      ...partsOf({ ...claim, round }, Y.encodeStateAsUpdate(document.doc), limits),
      ...merged.filter(it => it.last > 0)
    ]
  }
  const range = rangeBefore(own?.updates ?? [], last, limits.maxSequencedBytes - update.length)
  if (range[0] !== undefined) {
    const bytes = Y.mergeUpdates([...range.map(bytesOfUpdate), update])
    // An update of several parts could not replace others: they would go with its first part.
    if (bytes.length <= limits.maxSequencedBytes) {
      return partsOf({ ...claim, first: range[0][0].first }, bytes, limits)
    }
  }
  return partsOf(claim, update, limits)
}

function isSnapshotDue (all: readonly Series[], origin: number, changed: number): boolean {
  const updates = all.flatMap(series =>
    series.updates.filter(([{ last }]) => last <= series.complete || series.origin === origin)
  )
  if (updates.length === 0) return false
  const [base, ...duplicates] = updates.filter(([{ round }]) => round > 0)
    .sort(([a], [b]) => b.round - a.round || a.origin - b.origin)
  // Until the first snapshot, the largest update stands for it: that may be a whole document.
  const first = base ?? updates.reduce((a, b) => sizeOf([b]) > sizeOf([a]) ? b : a)
  const isAuthor = first[0].origin === origin
  const rest = updates.filter(update => update !== first && update[0].round === 0)
  const { share, bytes } = isAuthor ? DUE.author : DUE.others
  return changed + sizeOf(rest) + (isAuthor ? sizeOf(duplicates) : 0) >
    Math.max(bytes, (sizeOf([first]) + all.length * CLAIM_BYTES) * share)
}

function sizeOf (updates: readonly StoredUpdate[]): number {
  let size = 0
  for (const parts of updates) for (const { bytes } of parts) size += CLAIM_BYTES + bytes.length
  return size
}

/** The updates right before number `last` that are to be merged with it, within so many bytes. */
function rangeBefore (
  updates: readonly StoredUpdate[],
  last: number,
  room: number
): readonly StoredUpdate[] {
  let span = 1
  while (last % (span * RANGE) === 0) span *= RANGE
  let [from, next, left] = [updates.length, last, room]
  for (; from > 0; from--) {
    const [claim] = updates[from - 1] as StoredUpdate
    left -= claim.bytes.length
    const isAdjacent = claim.last === next - 1 && claim.first > last - span
    if (!isAdjacent || claim.round > 0 || claim.parts > 1 || left < 0) break
    next = claim.first
  }
  return updates.slice(from)
}

function partsOf (
  claim: Omit<UpdateClaim, 'part' | 'parts' | 'bytes'>,
  bytes: Uint8Array,
  { maxSequencedBytes: size }: Limits
): UpdateClaim[] {
  const parts = Math.ceil(bytes.length / size)
  return listOf(parts, part => ({
    ...claim,
    part,
    parts,
    bytes: new Uint8Array(bytes.subarray(part * size, (part + 1) * size))
  }))
}
