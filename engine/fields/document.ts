/**
 * Documents: fields whose value is a Yjs document (SPEC E34). document-claims.ts has the stored
 * form. The replica that accepts an update applies it first, so a bad one is refused. Other
 * replicas store it as bytes, and need Yjs only when the document is read.
 */
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { messageOf } from '../base/thrown.js'
import type { Fields } from '../base/values.js'
import { isCount, isIncarnation } from '../checks/decoded-values.js'
import { describe, isBytes } from '../checks/plain.js'
import { DocumentBehindError, DocumentDeletedError, LimitError, ValueError } from '../errors.js'
import type { Limits } from '../limits.js'
import { MAX_JSON_DEPTH } from '../yjs/json.js'
import { yjs, type Yjs } from '../yjs/load.js'
import { decodeUpdate, isTooDeep, isWaiting, waitingBytes,
  type DecodedUpdate } from '../yjs/update-checks.js'
import { copyCounts } from './arguments.js'
import { generationOf, isReplaced, isSame, seriesName, seriesOf,
  type DocumentState } from './document-claims.js'
import { fieldStatesOfUpdate } from './document-merges.js'
import type { FieldKindDefinition } from './kind.js'
import { cacheDocument, takeDocument } from './loaded-documents.js'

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
    isReplaced(fieldState, other) || (!isLater && isSame(fieldState, other)) ? undefined : fieldState,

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
  isMute: () => false,
  staysUntil: () => 0,
  partOf: () => undefined,
  nameOf: fieldState => `${seriesName(fieldState)} ${fieldState.last} ${'part' in fieldState ? fieldState.part : ''}`,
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
