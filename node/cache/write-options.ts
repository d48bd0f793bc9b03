/** The options of each kind of write, and the checks of their names. */
import { NONE } from '../../engine/calls/call.js'
import { assertKnown, readOptions } from '../../engine/checks/known.js'
import type { WriteConcern } from '../../replication/deltas/write-concern.js'
import type { IfForgotten } from './dating.js'
import type { SourcePosition } from './source-position.js'

/** The options of every write: when it is acknowledged, and how long it may take. */
export interface AckOptions {
  /**
   * The write concern, which decides when the promise resolves.
   *
   * - 'in-sync' (default): when every in-sync replica has stored the write.
   * - 'majority', 'all' or a number: when that many replicas have stored it. The write fails while
   *   there are fewer.
   * - 'durable' or `{ durable: 2 }`: when it is on one disk, or on two. Nodes without a disk refuse
   *   both.
   * - 'buffered': when it is in the memory of one node. This is the fastest, but a crash loses the
   *   last writes.
   */
  readonly ack?: WriteConcern
  /**
   * How long the write may take with all its attempts, in milliseconds from 0 to 3,600,000. A long
   * timeout lets it fail over to another replica. With 0, the write succeeds only if this process
   * has a replica of the record and there is nothing to wait for. Default: the failure timeout plus
   * 5 s, so 8000. The default does not count time spent queued behind earlier writes that are
   * succeeding.
   */
  readonly timeoutMs?: number
  /** Aborts the call with AbortedError. A write that was already sent may still take effect. */
  readonly signal?: AbortSignal
}

/** Whether the caller will retry a write that failed with this error. */
export type IsRetried = (error: unknown) => boolean

/** An option for connectors. No flush reports a failure that the caller is going to retry. */
export const IS_RETRIED = Symbol('isRetried')

export interface RetriedOptions {
  readonly [IS_RETRIED]?: IsRetried
}

export const ACK_OPTIONS = ['ack', 'timeoutMs', 'signal'] as const satisfies ReadonlyArray<
  keyof AckOptions
>

export interface WriteOptions extends AckOptions {
  /**
   * The event time, as a Date or milliseconds since 1970, at most `limits.maxFutureMs` (60 s) in
   * the future. Of two writes to a field, the later time wins. A write that loses still resolves. A
   * number of ten digits probably counts seconds, and is refused with the code VALUE_REFUSED.
   * Default: the current time, raised above the record's timestamps if needed, so that the write
   * takes effect even if the clock of this process is slow.
   */
  readonly at?: Date | number
  /**
   * What to do with an event whose effect the cache can no longer tell: a delete that is dated
   * among compacted operations on a counter, maximum or minimum, or an event that may be older than
   * a delete which an earlier release had forgotten. 'refuse' (default) rejects with the code
   * EVENT_TOO_OLD and changes nothing. 'take' applies the event: the delete then leaves those
   * operations, and the other event may bring deleted data back.
   */
  readonly ifForgotten?: IfForgotten
}

export interface PutOptions extends WriteOptions {
  /**
   * The time to live of the written fields, in milliseconds counted from `at`. It must be above 0
   * and end by the year 2255. Afterwards the fields read as absent. A later write to a field
   * replaces its expiry too. An old event may already be expired when it is written. Consumers get
   * the expiry within two seconds, or later if the shard is only on disk. Default: no expiry.
   */
  readonly ttlMs?: number
}

export interface PositionedPutOptions extends PutOptions {
  /**
   * Where the event stands in its source. Of two puts to a field with equal `at`, the one with the
   * greater offset wins, in any order of arrival. A write without a position wins over both. It
   * needs `at`, and an offset below 2^48.
   */
  readonly position?: SourcePosition
}

export interface OperationOptions extends AckOptions, Pick<WriteOptions, 'ifForgotten'> {
  /**
   * The event time, as in `put`. A delete ends only the operations that are dated before it. Of the
   * adds and removals of an element that have an event time, the latest decides. Default: the
   * current time, raised above a delete of the field if needed.
   */
  readonly at?: Date | number
}

export interface RepeatableOptions extends OperationOptions {
  /**
   * An idempotency key, so that you can repeat a call. Of all calls with the same id on the same
   * counter or set element, from any process, only one counts. It is a string of 1 to
   * `limits.maxIdBytes` bytes, such as an order number. A counter remembers any number of ids, for
   * `timing.replayWindowMs` (7 days) at least, also across a delete. A set remembers an id only
   * until it is cleared, or for 10 minutes after the element was removed: replay adds with their
   * `at`. Default: every call counts.
   */
  readonly id?: string
}

export interface IncrementOptions extends RepeatableOptions {
  /**
   * Where the event stands in its source. It serves as an `id`. After the replay window the counter
   * keeps the highest offset of the partition, and ignores that one and all below it for ever.
   */
  readonly position?: SourcePosition
  /**
   * The increment counts for so many milliseconds from `at`, and then drops out of the sum. Each
   * increment has its own expiry. Default: it never expires.
   */
  readonly ttlMs?: number
}

export interface UpdateOptions extends AckOptions {
  /**
   * The generation of the document that the update was made for, from `getDocument`. If that
   * document was deleted since, the update is refused with the code DOCUMENT_DELETED. Default: it
   * goes into the current document, or creates one.
   */
  readonly generation?: number | undefined
}

/** An option of `applyUpdate` for writers that have the whole document (fields/document.ts). */
export const MUST_APPLY = Symbol('mustApply')

export const ACK: ReadonlySet<string> = new Set(ACK_OPTIONS)
export const UPDATE: ReadonlySet<string> = new Set([...ACK, 'generation'])
const WRITE_OPTIONS = [...ACK_OPTIONS, 'at', 'ifForgotten'] as const
export const WRITE: ReadonlySet<string> = new Set<keyof WriteOptions>(WRITE_OPTIONS)
export const PUT: ReadonlySet<string> = new Set<keyof PutOptions>([...WRITE_OPTIONS, 'ttlMs'])
export const POSITIONED_PUT: ReadonlySet<string> = new Set([...PUT, 'position'])
export const REPEATABLE: ReadonlySet<string> = new Set([...WRITE, 'id'])
export const INCREMENT: ReadonlySet<string> = new Set([...POSITIONED_PUT, 'id'])

/** Copies the options of a call that puts later. @throws TypeError for an unknown option */
export function readPutOptions (options: PutOptions, where: string): PutOptions {
  assertOptions(options, PUT, where)
  const given = readOptions(options, PUT)
  return given.at instanceof Date ? { ...given, at: new Date(given.at) } : given
}

export function assertOptions (options: object, known: ReadonlySet<string>, where: string): void {
  if (options !== NONE) assertKnown(options, known, where)
}

/** Rejects an option that the call does not support, which the types do not always catch. */
export function rejectOption (options: object | null, option: 'at' | 'ttlMs', where: string): void {
  // Only an own property counts. An array inherits a method `at`, and assertOptions rejects arrays.
  if (options !== null && Object.hasOwn(options, option) && isGiven(options, option)) {
    throw new TypeError(`${option} is not an option of ${where}`)
  }
}

function isGiven (options: object, option: string): boolean {
  return (options as { readonly [name: string]: unknown })[option] !== undefined
}
