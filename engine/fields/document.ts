/**
 * The field kind `document`, whose value is a Yjs document (SPEC E34). The replica that accepts an
 * update applies it first, and so rejects an invalid one. The other replicas store it as bytes, and
 * need Yjs only when the document is read.
 */
import { listOf, LruCache } from '../base/collections.js'
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { messageOf } from '../base/thrown.js'
import { frozenCopy, type Fields, type Value } from '../base/values.js'
import { describe, isBytes } from '../checks/arguments.js'
import { isCount, isIncarnation } from '../checks/decoded-values.js'
import { DocumentBehindError, DocumentDeletedError, LimitError, ValueError } from '../errors.js'
import type { Limits } from '../limits.js'
import { jsonOf, MAX_JSON_DEPTH } from '../yjs/json.js'
import { yjs, type Yjs } from '../yjs/load.js'
import { decodeUpdate, isTooDeep, isWaiting, waitingBytes,
  type DecodedUpdate } from '../yjs/update-checks.js'
import { copyCounts, type FieldKindDefinition, type FieldStateBase } from './kind.js'

/*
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

interface SeriesFieldState extends FieldStateBase {
  /** The incarnation of the replica. It identifies the series, with `epoch` as the generation. */
  readonly origin: number
  readonly last: number
  /** In a snapshot and its `merged` states, greater than in all earlier snapshots. Otherwise 0. */
  readonly round: number
}

interface UpdateState extends SeriesFieldState {
  readonly kind: 'update'
  readonly first: number
  readonly part: number
  readonly parts: number
  readonly bytes: Uint8Array
}

interface MergedState extends SeriesFieldState {
  readonly kind: 'merged'
}

export type DocumentState = UpdateState | MergedState

/** All parts of an update, in order. */
type StoredUpdate = readonly [UpdateState, ...UpdateState[]]

interface Series {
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
function isReplaced (fieldState: DocumentState, other: DocumentState): boolean {
  if (fieldState.origin !== other.origin || fieldState.epoch !== other.epoch) return false
  if (other.kind === 'merged') {
    return fieldState.kind === 'merged' && fieldState.last === other.last
      ? fieldState.round < other.round
      : fieldState.last <= other.last
  }
  return fieldState.kind === 'update' && other.first <= fieldState.first &&
    fieldState.last <= other.last &&
    other.last - other.first > fieldState.last - fieldState.first
}

function isSame (a: DocumentState, b: DocumentState): boolean {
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

/*
 * The field states that a replica logs for an update. Usually that is the update alone. Sometimes
 * it is merged with earlier ones, so that the stored size tracks the size of the document:
 *
 * - Every 32nd update of a series is merged with the 31 before it, every 1,024th with 1,023, and so
 *   on. That keeps the number of states low at little cost.
 * - Once enough has changed, the whole document is written as a snapshot. Only that frees the space
 *   of deleted content.
 */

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
function fieldStatesOfUpdate (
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
  const range = rangeBefore(
    ownSeries?.updates ?? [],
    last,
    limits.maxSequencedBytes - update.length
  )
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
  for (const parts of updates) {
    for (const { bytes } of parts) size += FIELD_STATE_BYTES + bytes.length
  }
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

/*
 * A cache of the Y.Docs of recently used documents, so that the cost of an edit depends on the
 * update and not on the document. It is keyed by the object identity of field states, so shards
 * need not invalidate it when a record changes or is evicted.
 */

/** Limits the total update size in one cache of Y.Docs. As objects, small items take far more. */
export const MAX_LOADED_BYTES = 8 << 20
export const EMPTY_DOC_BYTES = 1024

class CachedDocument {
  readonly doc: Yjs.Doc = new (yjs().Doc)()
  /** About how many bytes of content were deleted since the last snapshot. */
  deleted = 0
  /** The first part of each update that was applied to `doc`. */
  applied = new Set<UpdateState>()
  #json: Value | undefined

  constructor () {
    const Y = yjs()
    // Yjs drops deleted content only after this event.
    this.doc.on('afterTransaction', transaction => {
      this.#json = undefined
      Y.iterateDeletedStructs(transaction, transaction.deleteSet, struct => {
        if (!(struct instanceof Y.Item)) return
        const { content } = struct
        this.deleted += bytesOf(
          content instanceof Y.ContentString ? content.str : valuesIn(content)
        )
      })
    })
  }

  get json (): Value {
    // copied, because a reader may modify byte arrays
    return frozenCopy(this.#json ??= jsonOf(this.doc))
  }
}

function valuesIn (content: Yjs.Item['content']): unknown {
  const Y = yjs()
  // The content of a shared type has items of its own.
  if (content instanceof Y.ContentType || content instanceof Y.ContentDoc) return null
  if (content instanceof Y.ContentFormat) return content.value
  return content instanceof Y.ContentEmbed ? content.embed : content.getContent()
}

function bytesOf (value: unknown): number {
  if (typeof value === 'string') return Buffer.byteLength(value)
  if (value instanceof Uint8Array) return value.length
  if (typeof value !== 'object' || value === null) return 2
  return Object.entries(value).reduce((sum, [name, item]) => sum + name.length + bytesOf(item), 0)
}

/** The key of a document is its largest field state, which is the least likely to be replaced. */
const documentCache = new LruCache<DocumentState, CachedDocument>(MAX_LOADED_BYTES)

/**
 * Takes the document out of the cache, or builds it. Call `cacheDocument` afterwards, unless a
 * rejected update was applied to it.
 */
function takeDocument (fieldStates: readonly DocumentState[]): CachedDocument {
  // Apply snapshots first, because the other updates depend on them.
  const updates = seriesOf(fieldStates).flatMap(series => series.updates)
    .sort(([a], [b]) => b.round - a.round)
  const key = fieldStates.find(fieldState => documentCache.has(fieldState))
  const cached = key && documentCache.take(key)
  if (
    cached !== undefined && isPartOf(cached, fieldStates) &&
    applyUpdates(cached, updates) === undefined
  ) {
    return cached
  }
  // An update that is valid alone can break Yjs in combination with another. It is skipped.
  for (let usable = updates;;) {
    const cachedDoc = new CachedDocument()
    const failed = applyUpdates(cachedDoc, usable)
    if (failed === undefined) {
      cachedDoc.applied = new Set(updates.map(([head]) => head))
      return cachedDoc
    }
    usable = usable.filter(update => update !== failed)
  }
}

/** @param fieldStates all the states that the document represents */
function cacheDocument (cachedDoc: CachedDocument, fieldStates: readonly DocumentState[]): void {
  const updates = fieldStates.filter(fieldState => fieldState.kind === 'update')
  const key = updates.reduce((a, b) => b.bytes.length > a.bytes.length ? b : a)
  documentCache.put(
    key,
    cachedDoc,
    updates.reduce((sum, it) => sum + it.bytes.length, EMPTY_DOC_BYTES)
  )
}

/** Whether the states contain everything in the cached document. After a delete they do not. */
function isPartOf ({ applied }: CachedDocument, fieldStates: readonly DocumentState[]): boolean {
  const gone = applied.difference(new Set(fieldStates))
  return gone.values().every(old => fieldStates.some(it => isReplaced(old, it) || isSame(old, it)))
}

/** @returns the update on which Yjs failed, if any. The document is then unusable */
function applyUpdates (
  cachedDoc: CachedDocument,
  updates: readonly StoredUpdate[]
): StoredUpdate | undefined {
  const Y = yjs()
  for (const update of updates) {
    if (cachedDoc.applied.has(update[0])) continue
    try {
      Y.applyUpdate(cachedDoc.doc, bytesOfUpdate(update))
    } catch {
      return update
    }
    if (update[0].round > 0) cachedDoc.deleted = 0
  }
  cachedDoc.applied = new Set(updates.map(([head]) => head))
  return undefined
}

export interface DocumentKind {
  readonly claim: DocumentState
  readonly operation: {
    readonly kind: 'edit',
    readonly field: string,
    readonly update: Uint8Array,
    /** The generation that the update was made for. Default: the current one. */
    readonly generation?: number,
    /** Rejects the update if dependencies are missing. The writer has them, and then sends them. */
    readonly mustApply?: true
  }
  readonly value: Fields
}

export const document: FieldKindDefinition<DocumentKind> = {
  codes: { update: [14], merged: [15] },
  operations: ['edit'],

  meet: (fieldState, other, isLater) =>
    isReplaced(fieldState, other) || (!isLater && isSame(fieldState, other))
      ? undefined
      : fieldState,

  encode: fieldState => {
    const { origin, last, round } = fieldState
    if (fieldState.kind === 'merged') return [origin, last, round]
    const { bytes, first, part, parts } = fieldState
    const isPlain = first === last && round === 0 && parts === 1
    return isPlain ? [origin, last, bytes] : [origin, last, bytes, first, round, part, parts]
  },

  decode: (kind, [, field, epoch, origin, last, ...rest]) => {
    if (!isIncarnation(origin) || !isCount(last) || last === 0) return null
    if (kind === 'merged') {
      const [round] = rest
      return rest.length === 1 && isCount(round)
        ? { kind, field, epoch, origin, last, round }
        : null
    }
    const [bytes, first = last, round = 0, part = 0, parts = 1] = rest
    const isValid = [1, 5].includes(rest.length) && bytes instanceof Uint8Array &&
      isCount(first) && isCount(round) && isCount(part) && isCount(parts) && part < parts &&
      first > 0 && (first === last || (first < last && parts === 1 && round === 0))
    if (!isValid) return null
    const copy = new Uint8Array(bytes)
    return { kind, field, epoch, origin, first, last, round, part, parts, bytes: copy }
  },

  check: (kind, field, raw, { maxDocumentBytes }) => {
    const { update, mustApply } = raw
    if (!isBytes(update)) {
      throw new TypeError(
        `an update of document ${field} must be a Uint8Array, got ${describe(update)}`
      )
    }
    if (update.length > maxDocumentBytes) throw tooLarge(field, maxDocumentBytes)
    const edit = { kind, field, update: new Uint8Array(update) }
    return copyCounts(raw, ['generation'], mustApply === true ? { ...edit, mustApply } : edit)
  },

  make: ({ field, update, generation, mustApply }, before, deletedAt, origin) => {
    const { incarnation, version, now, limits } = origin
    const current = generationOf(before)
    if (generation !== undefined) assertNotDeleted(field, generation, current, deletedAt)
    const epoch = Math.min(current, generation ?? Math.max(version, deletedAt))
    // No delete could end such a document.
    if (epoch < current && epoch > now + limits.maxFutureMs * VERSION_UNITS_PER_MS) {
      throw new ValueError(`generation ${epoch} of document ${field} lies in the future`)
    }
    const decoded = rejectingInvalid(field, () => decodeUpdate(update))
    const loaded = takeDocument(before)
    rejectingInvalid(field, () => yjs().applyUpdate(loaded.doc, update))
    if (mustApply === true && isWaiting(decoded, loaded.doc)) throw new DocumentBehindError(field)
    assertWithinLimits(field, decoded, loaded.doc, update.length + storedBytes(before), limits)
    const head = { field, epoch, origin: incarnation }
    const fieldStates = fieldStatesOfUpdate(update, head, before, loaded, limits)
    for (const fieldState of fieldStates) {
      if (fieldState.kind === 'update' && fieldState.part === 0) loaded.applied.add(fieldState)
    }
    const isLive = (old: DocumentState): boolean => !fieldStates.some(it => isReplaced(old, it))
    cacheDocument(loaded, [...before.filter(isLive), ...fieldStates])
    return fieldStates
  },

  read: fieldStates => {
    if (!isThere(fieldStates)) return undefined
    const loaded = takeDocument(fieldStates)
    cacheDocument(loaded, fieldStates)
    return loaded.json as Fields
  },

  isThere,
  onlyHides: () => false,
  staysUntil: () => 0,
  partOf: () => undefined,
  nameOf: fieldState =>
    `${seriesName(fieldState)} ${fieldState.last} ${'part' in fieldState ? fieldState.part : ''}`,
  sizeOf: of => of.kind === 'update' ? of.bytes.length : 0
}

function isThere (fieldStates: readonly DocumentState[]): boolean {
  return fieldStates.some(fieldState => fieldState.kind === 'update' && fieldState.parts === 1) ||
    seriesOf(fieldStates).some(({ updates }) => updates.length > 0)
}

/**
 * @param current the live generation, or Infinity
 * @param deletedAt an upper bound on the versions of the field's deletes
 * @throws DocumentDeletedError
 */
export function assertNotDeleted (
  field: string,
  generation: number,
  current: number,
  deletedAt: number
): void {
  if (generation < Math.min(current, deletedAt)) throw new DocumentDeletedError(field)
}

function rejectingInvalid<T> (field: string, use: () => T): T {
  yjs() // a failure to load Yjs must not be blamed on the update
  try {
    return use()
  } catch (error) {
    throw new ValueError(
      `the update of document ${field} is not a valid Yjs update (${messageOf(error)}). Pass ` +
        "the bytes of a Y.Doc's 'update' event, or those of Y.encodeStateAsUpdate"
    )
  }
}

export function storedBytes (fieldStates: readonly DocumentState[]): number {
  return fieldStates.reduce((sum, fieldState) => sum + document.sizeOf(fieldState), 0)
}

/**
 * @param doc must already contain the update
 * @param mostBytes an upper bound on the size of the document
 */
function assertWithinLimits (
  field: string,
  update: DecodedUpdate,
  doc: Yjs.Doc,
  mostBytes: number,
  { maxDocumentBytes, maxWaitingUpdateBytes }: Limits
): void {
  if (isWaiting(update, doc) && waitingBytes(doc) > maxWaitingUpdateBytes) {
    throw new LimitError(
      `document ${field} lacks updates that this one depends on, and at most ` +
        `${maxWaitingUpdateBytes} bytes may wait for them. Write the missing updates first`
    )
  }
  // Concurrent edits can push a document over the limit. Deleting must then still be possible.
  const mayGrow = update.structs.length > 0 && mostBytes > maxDocumentBytes
  if (mayGrow && yjs().encodeStateAsUpdate(doc).length > maxDocumentBytes) {
    throw tooLarge(field, maxDocumentBytes)
  }
  if (isTooDeep(update, doc)) {
    throw new LimitError(`document ${field} would be nested deeper than ${MAX_JSON_DEPTH} levels`)
  }
}

function tooLarge (field: string, most: number): LimitError {
  return new LimitError(
    `document ${field} would have more than ${most} bytes. Delete some of its content, or ` +
      'spread it over several fields or keys'
  )
}
