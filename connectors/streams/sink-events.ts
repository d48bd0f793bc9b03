/**
 * The events of a Sink: their types and validation, the cache call for each kind, and the queues of
 * waiting and in-flight events.
 */
import { asPartialFailure } from '../../engine/async/call.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { checkKey, type Fields, type Value } from '../../engine/base/values.js'
import type { Change } from '../../engine/changes.js'
import { assertKnown, describe, isPlainObject } from '../../engine/checks/arguments.js'
import { isCount } from '../../engine/checks/decoded-values.js'
import { assertInteger } from '../../engine/checks/options.js'
import { ClosedError, MillpondError, ValueError } from '../../engine/errors.js'
import type { Element } from '../../engine/fields/set.js'
import { limits } from '../../engine/limits.js'
import { checkedRow, fieldsIn, NO_ROW, sizeOfRow, type Row } from '../../engine/row/row.js'
import { MAX_OFFSET_OF_PUT } from '../../engine/write/write.js'
import type { Cache } from '../../node/cache/cache.js'
import type { PutParts } from '../../node/cache/internals.js'
import { checkPosition, type IsRetried, type PutOptions,
  type SourcePosition } from '../../node/cache/write-arguments.js'
import { isRetryable } from '../../pubsub/client/request-client.js'
import type { Retries, RetryContext } from '../common.js'

export interface PutEvent {
  readonly key: string
  readonly fields: Fields
  /**
   * The event time, as in `put`. Default: the time at which the sink sends the event. An event that
   * waited in the sink therefore wins over deletes and events from the meantime.
   */
  readonly at?: Date | number | undefined
}

/** A `patch` of sequenced fields. A field that is undefined is unset. */
export interface SequencedEvent {
  readonly key: string
  readonly fields: Readonly<Record<string, Value | undefined>>
  readonly sequence: number
  /** The event time, which only decides which deletes end the values. */
  readonly at?: Date | number | undefined
}

/**
 * A `delete`, an `increment` of a field, an `addToSet`, or a `put` with a source position. Only the
 * last of these is coalesced.
 */
export type OtherEvent =
  & { readonly key: string, readonly at?: Date | number | undefined }
  & (
    | { readonly deleted: true, readonly position?: SourcePosition }
    | {
      readonly increment: string,
      readonly by?: number,
      readonly id?: string,
      readonly position?: SourcePosition
    }
    | { readonly fields: Fields, readonly position: SourcePosition }
    | { readonly addTo: string, readonly elements: Element | readonly Element[] }
  )

/** A record of a Source, or a change of a consumer. It replaces or deletes its record. */
export type CopiedEvent =
  & Pick<Change, 'key' | 'fields' | 'deleted' | 'changed' | 'isPartial' | 'version'>
  & { readonly at?: number | undefined }

export type SinkEvent = PutEvent | SequencedEvent | OtherEvent | CopiedEvent

type PositionedEvent = Extract<OtherEvent, { fields: Fields }>
type NonPutEvent = SequencedEvent | Exclude<OtherEvent, PositionedEvent>

/** The events between two unaligned marks. */
export interface Segment {
  /** Those that have not finished, and the calls of `onFailed` for them that have not ended. */
  open: number
}

/** A validated copy of an event, which shares nothing with the caller's object. */
export interface CheckedEvent {
  readonly key: string
  readonly row: Row
  /** Its event time in microseconds since 1970, or its sequence number. */
  readonly version: number | undefined
  readonly atMs: number | undefined
  /** The source position of a put. */
  readonly position?: SourcePosition
  /**
   * Set for all events but puts. Events of a key with the same `slot` overwrite each other.
   */
  readonly other?: {
    readonly event: NonPutEvent | CopiedEvent,
    readonly slot: unknown
  }
}

export interface AcceptedEvent extends CheckedEvent {
  /** An event that replaces an earlier one takes over its segment. */
  segment: Segment
}

const OF_PUT: ReadonlySet<string> = new Set(['key', 'fields', 'at'])
const OF_OTHERS = Object.entries({
  sequence: ['fields', 'at'],
  deleted: ['at', 'position'],
  increment: ['by', 'id', 'position', 'at'],
  addTo: ['elements', 'at'],
  position: ['fields', 'at']
}).map(([kind, names]) => [kind, new Set(['key', kind, ...names])] as const)

/**
 * Validates an event before it can replace another one by coalescing.
 * @throws what the cache call would throw for these arguments
 */
export function checkEvent (event: SinkEvent, parts: PutParts, times: CopyTimes): CheckedEvent {
  if (typeof event !== 'object' || event === null || !('key' in event)) {
    throw new TypeError(`a Sink takes { key, fields, at? }, got ${describe(event)}`)
  }
  if ('at' in event && event.at !== undefined) assertNotFarAhead(event.at, parts)
  if ('changed' in event && 'version' in event) return checkCopied(event, times)
  for (const [kind, known] of OF_OTHERS) {
    if ((event as Readonly<Record<string, unknown>>)[kind] === undefined) continue
    assertKnown(event, known, `an event of a Sink with ${kind}`)
    if (kind === 'position') return checkPositioned(event as PositionedEvent, parts)
    return checkOther(event as NonPutEvent)
  }
  assertKnown(event, OF_PUT, 'an event of a Sink')
  const { key, fields, at } = event as PutEvent
  const row = parts.check(key, fields)
  return at === undefined
    ? { key, row, version: undefined, atMs: undefined }
    : { key, row, version: parts.versionAt(at), atMs: Number(at) }
}

/**
 * If a sink's event is further in the future, the event itself is wrong. No clock skew or time
 * zone explains it.
 */
const FAR_AHEAD_MS = 86_400_000

/**
 * A time that is only a little ahead may come from a wrong clock, so it must not be skipped as a
 * bad event.
 */
function assertNotFarAhead (at: unknown, { ports }: PutParts): void {
  const atMs = at instanceof Date ? at.getTime() : at
  if (typeof atMs !== 'number' || !(atMs > ports.clock.wallMs() + FAR_AHEAD_MS)) return
  throw new ValueError(`the time of an event is more than a day in the future: ${describe(at)}`)
}

function checkCopied (given: CopiedEvent, times: CopyTimes): CheckedEvent {
  const { deleted, changed, isPartial, version } = given
  if (typeof deleted !== 'boolean' || !Array.isArray(changed) || !isCount(version)) {
    throw new TypeError('an event with changed and version must be a record of a Source')
  }
  const key = checkKey(given.key, limits)
  const hasNoValues = deleted || (isPartial && Object.keys(given.fields).length === 0)
  const row = hasNoValues ? NO_ROW : checkedRow(given.fields, limits)
  const event = {
    key,
    deleted,
    changed: [...changed as string[]],
    version,
    fields: fieldsIn(row) as Fields,
    at: times.next(key, version, given.at),
    ...isPartial && { isPartial }
  }
  return { key, row, version: undefined, atMs: undefined, other: { event, slot: event } }
}

/** A bridge sends one of these for each message, so its fields are encoded once, like a put's. */
function checkPositioned (given: PositionedEvent, parts: PutParts): CheckedEvent {
  const { key, fields, at } = given
  const [row, position] = [parts.check(key, fields), checkPosition(given.position, limits)]
  return at === undefined
    ? { key, row, version: undefined, atMs: undefined, position }
    : { key, row, version: parts.versionAt(at), atMs: Number(at), position }
}

function checkOther (given: NonPutEvent): CheckedEvent {
  const base = { key: checkKey(given.key, limits), atMs: undefined }
  const named = Object.fromEntries(Object.entries(given).filter(([, it]) => it !== undefined))
  if (named['sequence'] === undefined) {
    if (named['deleted'] !== undefined && named['deleted'] !== true) {
      throw new TypeError(`deleted of an event must be true, got ${describe(named['deleted'])}`)
    }
    const event = structuredClone(named) as NonPutEvent
    return { ...base, row: NO_ROW, version: undefined, other: { event, slot: event } }
  }
  const { fields, sequence, at } = given as SequencedEvent
  assertInteger('sequence', sequence, 0, Infinity, TypeError)
  if (!isPlainObject(fields)) {
    throw new TypeError(`fields must be an object, got ${describe(fields)}`)
  }
  const set = Object.entries(fields).filter(([, value]) => value !== undefined)
  const row = set.length === 0 ? NO_ROW : checkedRow(Object.fromEntries(set), limits)
  const event = {
    key: base.key,
    sequence,
    fields: { ...fields, ...fieldsIn(row) },
    ...at !== undefined && { at: structuredClone(at) }
  }
  // A delete between two event times can end the greater number and leave the smaller one.
  const slot = at === undefined ? `sequenced ${JSON.stringify(Object.keys(fields))}` : event
  return { ...base, row, version: sequence, other: { event, slot } }
}

/**
 * @param given the options of the sink's puts
 * @throws the errors of the cache call
 */
export function sendOther (
  cache: Cache,
  event: NonPutEvent | CopiedEvent,
  given: PutOptions
): Promise<void> {
  if ('changed' in event) return sendCopied(cache, event, given)
  const { ifForgotten = 'refuse', ...options } = given
  const { key, at } = event
  const timed = { ifForgotten, ...at !== undefined && { at } }
  if (!('sequence' in event)) {
    const { ttlMs: _, ...rest } = options
    if ('increment' in event) {
      const { increment, by, id, position } = event
      const identity = { ...id !== undefined && { id }, ...position !== undefined && { position } }
      return cache.increment(key, increment, by, { ...options, ...timed, ...identity })
    }
    if ('addTo' in event) {
      return cache.addToSet(key, event.addTo, event.elements, { ...options, ...timed })
    }
    const { position } = event
    return cache.delete(key, { ...rest, ...timed, ...position !== undefined && { position } })
  }
  const { fields, sequence } = event
  const patch = Object.entries(fields).map(([name, value]) => [name, { value, sequence }] as const)
  return cache.patch(key, Object.fromEntries(patch), { ...options, ...timed })
}

/** The record exists in the source now, so a forgotten delete of another key must not block it. */
function sendCopied (cache: Cache, event: CopiedEvent, given: PutOptions): Promise<void> {
  const { key, fields, changed, at } = event
  const options = { ifForgotten: 'take', ...given, ...at !== undefined && { at } } as const
  const { ttlMs: _, ...withoutTtl } = options
  if (event.deleted) return cache.delete(key, withoutTtl)
  if (event.isPartial !== true) return cache.replace(key, fields, options)
  const gone = changed.filter(name => !Object.hasOwn(fields, name))
  return Promise.all([
    Object.keys(fields).length > 0 ? cache.put(key, fields, options) : undefined,
    gone.length > 0 ? cache.unset(key, gone, withoutTtl) : undefined
  ]).then(() => {})
}

/*
 * The event times with which a sink writes the records of a Source.
 *
 * A copy keeps the time of its record, so that later events compare with it as they do in the
 * source. But the version of a record with sequenced fields, maxima or minima can decrease after
 * concurrent writes, and its copy would then lose to the previous one. So the last time of each
 * recent key is remembered, and no copy gets an earlier time.
 */

/** Keys whose last time a sink remembers while it copies a cache. It may keep twice as many. */
const MAX_COPY_TIMES = 65_536

export class CopyTimes {
  #recent = new Map<string, number>()
  #older = new Map<string, number>()

  /**
   * @returns undefined, which means the current time, for a delete from `knownKeys`, which has no
   *   time
   */
  next (key: string, version: number, at: number | undefined): number | undefined {
    if (at === undefined && version === 0) return undefined
    const last = this.#recent.get(key) ?? this.#older.get(key) ?? 0
    const next = Math.max(at ?? version / VERSION_UNITS_PER_MS, last)
    if (this.#recent.size >= MAX_COPY_TIMES) {
      this.#older = this.#recent
      this.#recent = new Map()
    }
    this.#recent.set(key, next)
    return next
  }
}

/*
 * The events that wait for capacity. If events would overwrite each other, only the winner is kept.
 * That applies if they have the same key and the same field names in the same order, and either all
 * or none have an event time, a position or a sequence number.
 *
 * Invariants:
 * - The events of a key leave in order of arrival.
 * - Keys take turns, so a key that never stops changing is still written.
 */

export class WaitingEvents {
  size = 0
  bytes = 0
  /** By key, then by what its events must share to overwrite each other. */
  readonly #byKey = new Map<string, Map<unknown, AcceptedEvent>>()

  /** @returns whether this event or an earlier one was coalesced away */
  add (event: AcceptedEvent): boolean {
    let ofKey = this.#byKey.get(event.key)
    if (ofKey === undefined) this.#byKey.set(event.key, ofKey = new Map<unknown, AcceptedEvent>())
    let slot = slotOf(event)
    if (isTie(ofKey.get(slot), event)) slot = event
    const earlier = ofKey.get(slot)
    if (earlier !== undefined) {
      event.segment.open--
      const lead = (earlier.version ?? 0) - (event.version ?? 0) ||
        (earlier.position?.offset ?? 0) - (event.position?.offset ?? 0)
      if (lead > 0) return true
      event.segment = earlier.segment
      ofKey.delete(slot)
      this.#count(earlier, -1)
    }
    ofKey.set(slot, event)
    this.#count(event, 1)
    return earlier !== undefined
  }

  /** Hands events to `takes` until that returns false. That event stays. */
  drain (takes: (event: AcceptedEvent) => boolean): void {
    for (const [key, ofKey] of this.#byKey) {
      const { size } = ofKey
      for (const [slot, event] of ofKey) {
        if (!takes(event)) {
          if (ofKey.size < size && this.#byKey.delete(key)) this.#byKey.set(key, ofKey)
          return
        }
        ofKey.delete(slot)
        this.#count(event, -1)
      }
      this.#byKey.delete(key)
    }
  }

  #count ({ key, row }: CheckedEvent, more: number): void {
    this.size += more
    this.bytes += more * (key.length + sizeOfRow(row))
  }
}

function slotOf ({ other, position, version, row: { shape } }: CheckedEvent): unknown {
  if (other !== undefined) return other.slot
  if (position === undefined) return version === undefined ? shape.text : `dated ${shape.text}`
  // A put that the cache will refuse must not replace another one.
  const isValid = version !== undefined && position.offset <= MAX_OFFSET_OF_PUT
  return isValid ? shape : position
}

/** Events of two partitions can have the same time and offset. The cache decides between them. */
function isTie (a: CheckedEvent | undefined, b: CheckedEvent): boolean {
  return a?.position !== undefined && a.position.offset === b.position?.offset &&
    a.version === b.version
}

/*
 * The events that a sink has sent, in order, and their retries (SPEC K11, P11).
 *
 * A write gets its timestamp when it is sent, so a retry would overwrite later events of its key.
 * Therefore an event stays here until all earlier ones have finished too. After a temporary
 * failure, nothing new is sent. Once all answers are in, the failed events are resent in order,
 * together with the later events of their keys.
 *
 * A successful increment is never resent. Only a resent delete or copy could undo it, so an
 * increment is held back while one of those is here for its key.
 */

interface Sent {
  readonly event: AcceptedEvent
  state: 'pending' | 'written' | 'to-retry' | 'failed'
  error: unknown
  /** For an increment: whether an attempt may have counted. */
  mayCount: boolean
  next: Sent | undefined
}

export interface SentEventsParts extends RetryContext {
  readonly retries: Retries
  /** Calls one of the two callbacks asynchronously, or throws. */
  readonly send: (
    event: CheckedEvent,
    isRetried: IsRetried,
    written: () => void,
    failed: (error: unknown) => void
  ) => void
  readonly onFailed: (error: unknown, event: AcceptedEvent) => void
  /** Called when events have left. */
  readonly onProgress: () => void
  /** Called with an error that a listener has thrown. */
  readonly onError: (error: unknown) => void
}

export class SentEvents {
  /** The events that are kept here, and the bytes of their keys and values. */
  size = 0
  bytes = 0
  /** Those of them that have not failed for good. */
  inFlight = 0
  written = 0
  readonly #parts: SentEventsParts
  #first: Sent | undefined
  #last: Sent | undefined
  #pending = 0
  #attempt = 1
  /** True from a temporary failure until no event is left. */
  #isRetrying = false
  /** By key, how many deletes are kept here. */
  readonly #deletes = new Map<string, number>()

  constructor (parts: SentEventsParts) {
    this.#parts = parts
  }

  /** Whether the event can be sent now without a risk to the order of its key. */
  accepts (event: CheckedEvent): boolean {
    return !this.#isRetrying && !(isIncrement(event) && this.#deletes.has(event.key))
  }

  add (event: AcceptedEvent): void {
    const sent: Sent = {
      event,
      state: 'pending',
      error: undefined,
      mayCount: false,
      next: undefined
    }
    if (this.#last === undefined) this.#first = sent
    else this.#last.next = sent
    this.#last = sent
    this.inFlight++
    this.#count(event, 1)
    this.#send(sent)
  }

  #count ({ key, row, other }: CheckedEvent, more: number): void {
    this.size += more
    this.bytes += more * (key.length + row.bytes.length)
    if (other === undefined || !('deleted' in other.event)) return
    const deletes = (this.#deletes.get(key) ?? 0) + more
    if (deletes === 0) this.#deletes.delete(key)
    else this.#deletes.set(key, deletes)
  }

  readonly #isRetried: IsRetried = error =>
    isRetryable(error) && this.#parts.retries.allowsMoreThan(this.#attempt)

  #send (sent: Sent): void {
    const isRetried = isIncrement(sent.event) ? this.#ruleOfIncrement(sent) : this.#isRetried
    const failed = (error: unknown): void => {
      sent.error = error
      if (isRetried(error)) {
        sent.state = 'to-retry'
        this.#isRetrying = true
      } else this.#fail(sent, error)
      this.#answered()
    }
    const written = (): void => {
      sent.state = 'written'
      this.#answered()
    }
    sent.state = 'pending'
    this.#pending++
    try {
      this.#parts.send(sent.event, isRetried, written, failed)
    } catch (error) {
      void Promise.resolve().then(() => failed(error))
    }
  }

  /** An increment that may have counted is repeated only if it has an id or a position. */
  #ruleOfIncrement (sent: Sent): IsRetried {
    const event = sent.event.other?.event
    const isRepeatable = event !== undefined && ('id' in event || 'position' in event)
    return error => {
      if (!isRetryable(error)) return false
      sent.mayCount ||= error.changed !== 'no'
      return (isRepeatable || !sent.mayCount) && this.#isRetried(error)
    }
  }

  #fail (sent: Sent, error: unknown): void {
    sent.state = 'failed'
    this.inFlight--
    const isInDoubt = sent.mayCount && error instanceof MillpondError
    const reported = isInDoubt
      ? asPartialFailure(error, 'an earlier attempt may have counted')
      : error
    this.#parts.onFailed(reported, sent.event)
  }

  #answered (): void {
    this.#pending--
    this.#release()
    const first = this.#first
    if (this.#pending === 0 && first !== undefined) this.#retry(first).catch(this.#parts.onError)
  }

  #release (): void {
    while (this.#first?.state === 'written' || this.#first?.state === 'failed') {
      const { event, state, next } = this.#first
      if (state === 'written') {
        this.inFlight--
        this.written++
      }
      this.#count(event, -1)
      event.segment.open--
      this.#first = next
    }
    if (this.#first === undefined) {
      this.#last = undefined
      this.#isRetrying = false
      this.#attempt = 1
    }
    this.#parts.onProgress()
  }

  async #retry (first: Sent): Promise<void> {
    const { retries, closing } = this.#parts
    if (retries.allowsMoreThan(this.#attempt)) {
      await retries.backOff(first.error, this.#attempt, this.#parts)
    }
    const isStopped = !retries.allowsMoreThan(this.#attempt++)
    const closed = closing?.aborted === true
      ? new ClosedError('the node or client of the sink', 'maybe')
      : undefined
    const keys = new Set<string>()
    for (let sent: Sent | undefined = first; sent !== undefined; sent = sent.next) {
      const { event, state } = sent
      if (state === 'to-retry' && isStopped) this.#fail(sent, closed ?? sent.error)
      else if (state === 'to-retry') {
        keys.add(event.key)
        this.#send(sent)
      } else if (state === 'written' && keys.has(event.key) && !isIncrement(event)) this.#send(sent)
    }
    this.#release()
  }
}

function isIncrement ({ other }: CheckedEvent): boolean {
  return other !== undefined && 'increment' in other.event
}
