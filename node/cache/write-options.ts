/** The options of each kind of write, and the checks of their names. */
import { NONE } from '../../engine/calls/call.js'
import { assertKnown, readOptions } from '../../engine/checks/known.js'
import type { WriteConcern } from '../../replication/deltas/write-concern.js'
import type { IfForgotten } from './dating.js'

/** The options that every write takes: how far it must get, and how long that may last. */
export interface AckOptions {
  /**
   * How far the write must get before the promise resolves. The default, 'in-sync', waits until
   * every in-sync replica has stored it. 'majority', 'all' or a number wait for that many stores,
   * and fail while there are fewer. 'durable' waits for one disk, and `{ durable: 2 }` for two;
   * nodes without a disk refuse both. 'buffered' waits only for the memory of one node: it is the
   * fastest, and a kill loses the last writes.
   */
  readonly ack?: WriteConcern
  /**
   * How long the call may take, in milliseconds from 0 to 3,600,000, with all its attempts. Shorter
   * tells of trouble sooner; longer lets the write reach another holder when one is lost. A silent
   * holder is left after its share: the time divided by the holders, at most
   * `timing.requestTimeoutMs`, and twice that in each next round. Writes that wait for replicas,
   * increments without an `id` and durable operations stay with it until the failure timeout. With
   * 0 only this process can take the write, if it has the record and there is nothing to wait for.
   * Default: 5 s more than the failure timeout, so 8000,
   * not counting a wait for room in the write window while earlier writes succeed.
   */
  readonly timeoutMs?: number
  /**
   * Ends the call, with AbortedError, when aborted: a write that was sent may take effect all the
   * same.
   */
  readonly signal?: AbortSignal
}

/** Whether the caller sends a write again that has failed with this error. */
export type IsRetried = (error: unknown) => boolean

/** An option for connectors. No flush reports a failure that the caller is going to retry. */
export const IS_RETRIED = Symbol('isRetried')

export interface RetriedOptions {
  readonly [IS_RETRIED]?: IsRetried
}

export const ACK_OPTIONS = ['ack', 'timeoutMs', 'signal'] as const satisfies ReadonlyArray<
  keyof AckOptions
>
export const ACK: ReadonlySet<string> = new Set(ACK_OPTIONS)

export interface WriteOptions extends AckOptions {
  /**
   * When the event happened, a Date or milliseconds since 1970, at most limits.maxFutureMs (60 s)
   * ahead: it decides against other writes of the field. An event of the past may lose to what is
   * there, and the write resolves all the same. A number of ten digits is taken for a mistake of
   * seconds for milliseconds, and refused with the code VALUE_REFUSED. Default: now, and after what
   * is there, so that the write has its effect however wrong the clock of this process is.
   */
  readonly at?: Date | number
  /**
   * For an event that may be older than a delete which its shard no longer remembers exactly: after
   * `timing.deleteMemoryMs`, or after very many deletes. 'refuse' rejects with the code
   * EVENT_TOO_OLD, and nothing changes. 'take' is for a backfill: the event counts, and may bring
   * back what was deleted. Default 'refuse'.
   */
  readonly ifForgotten?: IfForgotten
}

export interface PutOptions extends WriteOptions {
  /**
   * After how many milliseconds, counted from `at`, the fields of this write read as absent unless
   * they are written again: above 0, and ending by the year 2255. A later write of a field decides
   * anew. An event of long ago may have expired when it is written. Consumers hear of the end
   * within two seconds, and later where the shard is cold (SPEC C10). Default: never.
   */
  readonly ttlMs?: number
}

export interface RepeatableOptions extends AckOptions {
  /**
   * Tells this call from every other one, for programs that repeat a call whose outcome they do not
   * know: of all calls with one id on one field, or one element of a set, in whichever process, one
   * counts. A text of 1 to limits.maxIdBytes bytes, such as the number of an order. It is kept for
   * limits.idMemoryMs (70 minutes), and until the field is reset. An element comes back where its
   * add is repeated more than 10 minutes after it was removed. Default: every call counts.
   */
  readonly id?: string
}

export const REPEATABLE: ReadonlySet<string> = new Set<keyof RepeatableOptions>([...ACK_OPTIONS,
  'id'])
const WRITE_OPTIONS = [...ACK_OPTIONS, 'at', 'ifForgotten'] as const
export const WRITE: ReadonlySet<string> = new Set<keyof WriteOptions>(WRITE_OPTIONS)
export const PUT: ReadonlySet<string> = new Set<keyof PutOptions>([...WRITE_OPTIONS, 'ttlMs'])

/** The options of a call that puts later. @throws TypeError naming one that is none of put */
export function readPutOptions (options: PutOptions, where: string): PutOptions {
  assertOptions(options, PUT, where)
  const given = readOptions(options, PUT)
  return given.at instanceof Date ? { ...given, at: new Date(given.at) } : given
}

export function assertOptions (options: object, known: ReadonlySet<string>, where: string): void {
  if (options !== NONE) assertKnown(options, known, where)
}

/** Options that do not belong to a call are a mistake that types do not always show. */
export function refuse (options: object | null, option: 'at' | 'ttlMs', where: string): void {
  // Its own: a list, which assertOptions refuses, has another `at`.
  if (options !== null && Object.hasOwn(options, option) && isGiven(options, option)) {
    throw new TypeError(`${option} is no option of ${where}`)
  }
}

function isGiven (options: object, option: string): boolean {
  return (options as { readonly [name: string]: unknown })[option] !== undefined
}
