/**
 * The field states that a replica logs for an update. Usually that is the update alone. Sometimes
 * it is merged with earlier ones, so that the stored size tracks the size of the document:
 *
 * - Every 32nd update of a series is merged with the 31 before it, every 1,024th with 1,023, and so
 *   on. That keeps the number of states low at little cost.
 * - Once enough has changed, the whole document is written as a snapshot. Only that frees the space
 *   of deleted content.
 */
import { listOf } from '../base/pieces.js'
import type { Limits } from '../limits.js'
import { yjs } from '../yjs/load.js'
import { bytesOfUpdate, seriesOf, type DocumentState, type MergedState, type Series,
  type StoredUpdate, type UpdateState } from './document-claims.js'
import type { CachedDocument } from './loaded-documents.js'

const RANGE = 32
/** The approximate overhead of a field state and its entry. */
const FIELD_STATE_BYTES = 48
/**
 * A snapshot is due when the changes reach this share of the last one. The author of the last one
 * has a lower threshold, so that replicas seldom write snapshots at the same time.
 */
const DUE = { author: { share: 1 / 6, bytes: 1024 }, others: { share: 1 / 4, bytes: 2048 } }

export type UpdateHead = Pick<UpdateState, 'field' | 'epoch' | 'origin'>

/** @param cachedDoc must already contain the update and all of `before` */
export function fieldStatesOfUpdate (
  update: Uint8Array,
  head: UpdateHead,
  before: readonly DocumentState[],
  cachedDoc: CachedDocument,
  limits: Limits
): DocumentState[] {
  const Y = yjs()
  const all = seriesOf(before)
  const ownSeries = all.find(({ epoch, origin }) => epoch === head.epoch && origin === head.origin)
  const last = (ownSeries?.last ?? 0) + 1
  const fieldState = { kind: 'update', ...head, first: last, last, round: 0 } as const
  if (isSnapshotDue(all, head.origin, update.length + cachedDoc.deleted)) {
    const round = before.reduce((most, it) => Math.max(most, it.round), 0) + 1
    // Every series gets a new `merged` state, so that none outlives the snapshot it refers to.
    const merged = all.map((series): MergedState => ({
      kind: 'merged',
      field: head.field,
      epoch: series.epoch,
      origin: series.origin,
      last: series === ownSeries ? series.last : series.complete,
      round
    }))
    cachedDoc.deleted = 0
    return [
      ...partsOf({ ...fieldState, round }, Y.encodeStateAsUpdate(cachedDoc.doc), limits),
      ...merged.filter(it => it.last > 0)
    ]
  }
  const range = rangeBefore(ownSeries?.updates ?? [], last, limits.maxSequencedBytes - update.length)
  if (range[0] !== undefined) {
    const bytes = Y.mergeUpdates([...range.map(bytesOfUpdate), update])
    // A multi-part update must not replace others, as its first part alone would remove them.
    if (bytes.length <= limits.maxSequencedBytes) {
      return partsOf({ ...fieldState, first: range[0][0].first }, bytes, limits)
    }
  }
  return partsOf(fieldState, update, limits)
}

function isSnapshotDue (all: readonly Series[], origin: number, changed: number): boolean {
  const updates = all.flatMap(series =>
    series.updates.filter(([{ last }]) => last <= series.complete || series.origin === origin)
  )
  if (updates.length === 0) return false
  const [base, ...duplicates] = updates.filter(([{ round }]) => round > 0)
    .sort(([a], [b]) => b.round - a.round || a.origin - b.origin)
  // Until the first snapshot, the largest update stands in for it, as it may be a whole document.
  const first = base ?? updates.reduce((a, b) => sizeOf([b]) > sizeOf([a]) ? b : a)
  const isAuthor = first[0].origin === origin
  const rest = updates.filter(update => update !== first && update[0].round === 0)
  const { share, bytes } = isAuthor ? DUE.author : DUE.others
  return changed + sizeOf(rest) + (isAuthor ? sizeOf(duplicates) : 0) >
    Math.max(bytes, (sizeOf([first]) + all.length * FIELD_STATE_BYTES) * share)
}

function sizeOf (updates: readonly StoredUpdate[]): number {
  let size = 0
  for (const parts of updates) for (const { bytes } of parts) size += FIELD_STATE_BYTES + bytes.length
  return size
}

/** The updates just before number `last` that should be merged with it, within `capacity` bytes. */
function rangeBefore (
  updates: readonly StoredUpdate[],
  last: number,
  capacity: number
): readonly StoredUpdate[] {
  let span = 1
  while (last % (span * RANGE) === 0) span *= RANGE
  let [from, next, left] = [updates.length, last, capacity]
  for (; from > 0; from--) {
    const [fieldState] = updates[from - 1] as StoredUpdate
    left -= fieldState.bytes.length
    const isAdjacent = fieldState.last === next - 1 && fieldState.first > last - span
    if (!isAdjacent || fieldState.round > 0 || fieldState.parts > 1 || left < 0) break
    next = fieldState.first
  }
  return updates.slice(from)
}

function partsOf (
  fieldState: Omit<UpdateState, 'part' | 'parts' | 'bytes'>,
  bytes: Uint8Array,
  { maxSequencedBytes: size }: Limits
): UpdateState[] {
  const parts = Math.ceil(bytes.length / size)
  return listOf(parts, part => ({
    ...fieldState,
    part,
    parts,
    bytes: new Uint8Array(bytes.subarray(part * size, (part + 1) * size))
  }))
}
