/**
 * The writing half of a cache. A write is checked and given its version here, where it enters
 * (write-dispatcher.ts), and carries it to every replica. The write gets a later version only where
 * no holder has taken it, because something newer stands there (overtaking.ts).
 *
 * A mistake in the arguments is thrown at once, before anything is sent. The promise resolves when
 * the write concern is reached. A caller need not await it: every later failure is reported as an
 * event and told by the next flush, whether or not the promise is awaited.
 */
import type { Operation } from '../../engine/fields/kinds.js'
import { kindOfOperation } from '../../engine/fields/lookup.js'
import type { Element } from '../../engine/fields/set.js'
import type { Limits } from '../../engine/limits.js'
import { NONE } from '../../engine/calls/call.js'
import { assertKnown, readOptions } from '../../engine/checks/known.js'
import { checkFields, checkId, checkKey } from '../../engine/base/values.js'
import { NO_ROW, rowOf, type Row } from '../../engine/row/row.js'
import { checkBody, type Write } from '../../engine/write/write.js'
import type { FieldKinds, NameOf, RegistersOf, Schema } from './cache-schema.js'
import { assertIfForgotten, type IfForgotten } from './if-forgotten.js'
import { cutPatch, type Patch } from './patch.js'
import { RecentAdds } from './recent-adds.js'
import { ACK, ACK_OPTIONS, type AckOptions } from './ack-options.js'
import { WriteDispatcher, type WriteDispatcherOptions } from './write-dispatcher.js'

export interface WriteOptions extends AckOptions {
  /**
   * When the event happened, a Date or milliseconds since 1970, at most limits.maxFutureMs (60 s)
   * ahead: it decides against other writes of the field. An event of the past may lose to what is
   * there, and the write resolves all the same; so may one of `new Date()`, which is the beginning
   * of this millisecond, to a write without `at` of a moment before. Default: now, and after what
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
   * within two seconds. Default: never.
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

const REPEATABLE: ReadonlySet<string> = new Set<keyof RepeatableOptions>([...ACK_OPTIONS, 'id'])
const WRITE_OPTIONS = [...ACK_OPTIONS, 'at', 'ifForgotten'] as const
const WRITE: ReadonlySet<string> = new Set<keyof WriteOptions>(WRITE_OPTIONS)
const PUT: ReadonlySet<string> = new Set<keyof PutOptions>([...WRITE_OPTIONS, 'ttlMs'])

export interface WritesOptions extends WriteDispatcherOptions {
  readonly limits: Limits
  readonly kinds: FieldKinds
}

export class CacheWrites<S extends Schema = Schema> {
  readonly name: string
  protected readonly dispatcher: WriteDispatcher
  readonly #limits: Limits
  readonly #kinds: FieldKinds
  readonly #recentAdds: RecentAdds

  constructor (options: WritesOptions) {
    this.name = options.name
    this.dispatcher = new WriteDispatcher(options)
    this.#limits = options.limits
    this.#kinds = options.kinds
    this.#recentAdds = new RecentAdds(options.monotonic, options.limits.maxWritesInFlight)
  }

  /**
   * Sets fields of a record; its other fields stay. Readable at once where it was written.
   * @throws TypeError, ValueError, LimitError, KindError (a field declared as another kind),
   *   FutureVersionError (`at`, or without it the clock of this process, is too far ahead),
   *   ConfigError (a write concern that cannot be reached), ClosedError (nothing changed);
   *   BusyError (too many writes on their way). Rejects with KindError, or a RemoteError of its
   *   code FIELD_KIND, when the record has a field as another kind (nothing changed),
   *   WriteConcernError (the write stands), TimeoutError or UnavailableError; without `at` with
   *   ShadowedError, when a clock that was far ahead has dated what is there, and rarely with
   *   OvertakenError; with `at` with the code EVENT_TOO_OLD (see `ifForgotten`)
   */
  put (key: string, fields: RegistersOf<S>, options: PutOptions = NONE): Promise<void> {
    checkOptions(options, PUT, 'put')
    return this.dispatcher.send({
      key: checkKey(key, this.#limits),
      row: this.#registers(fields),
      ...this.dispatcher.stamp(options.at, options.ttlMs, options.ifForgotten)
    }, options)
  }

  /** Sets the whole record: every other field goes, of whatever kind it is. Fails as put does. */
  replace (key: string, fields: RegistersOf<S>, options: PutOptions = NONE): Promise<void> {
    checkOptions(options, PUT, 'replace')
    return this.dispatcher.send({
      key: checkKey(key, this.#limits),
      row: this.#registers(fields),
      clears: true,
      ...this.dispatcher.stamp(options.at, options.ttlMs, options.ifForgotten)
    }, options)
  }

  /**
   * Sets or unsets fields that each have a time, or a place in their source's own order:
   * `patch('k', { price: { value: 2.6, at: eventTime }, stock: { value: 5, sequence: 1234 }, old: {
   * value: undefined } })`. A field without a value is unset; one without a time has that of the
   * options, or now. A field written with a sequence number is ordered by the greatest number,
   * whatever the clocks say, and takes no writes without one.
   *
   * Not one atomic step: fields of one time are one write, those of another time are another, and
   * those with sequence numbers are one more. When one of them fails, the promise rejects once all
   * have ended, and others may have taken effect; the same patch again does no harm. Otherwise
   * fails as put does.
   */
  patch (key: string, fields: Patch<S>, options: WriteOptions = NONE): Promise<void> {
    refuse(options, 'ttlMs', 'patch: put the fields that expire')
    checkOptions(options, WRITE, 'patch')
    const checked = checkKey(key, this.#limits)
    const parts = cutPatch(fields, this.#kinds, this.#limits)
    const { ifForgotten } = options
    assertIfForgotten(ifForgotten) // a patch of sequenced fields alone is not stamped
    const writes = parts.map(({ body, at = options.at }): Write => ({
      key: checked,
      ...body,
      ...body.operations === undefined
        ? this.dispatcher.stamp(at, undefined, ifForgotten)
        : this.dispatcher.mark()
    }))
    return this.dispatcher.sendAll(writes, options)
  }

  /**
   * Removes fields of a record, of whatever kind. Counters, sets and the like begin anew after it.
   * Fails as put does.
   */
  unset (key: string, names: readonly NameOf<S>[], options: WriteOptions = NONE): Promise<void> {
    checkOptions(options, WRITE, 'unset')
    return this.dispatcher.send({
      key: checkKey(key, this.#limits),
      ...checkBody({ unset: names }, this.#limits),
      ...this.dispatcher.stamp(options.at, undefined, options.ifForgotten)
    }, options)
  }

  /**
   * Removes a record. Writes older than this never bring it back, however late they arrive. Fails
   * as put does.
   */
  delete (key: string, options: WriteOptions = NONE): Promise<void> {
    checkOptions(options, WRITE, 'delete')
    return this.dispatcher.send(
      {
        key: checkKey(key, this.#limits),
        row: NO_ROW,
        ...this.dispatcher.stamp(options.at, undefined, options.ifForgotten)
      },
      options
    )
  }

  /**
   * Adds to a counter. Increments of any number of writers add up, each counted once.
   *
   * Every other write that gets no answer is sent to another node. An increment is sent there only
   * if it has an id, because it could count twice: without one the call rejects with
   * OutcomeUnknownError, and the increment counted once or not at all. After a WriteConcernError
   * the increment counted, and will replicate. Otherwise fails as put does; LimitError (or a
   * RemoteError of its code LIMIT_EXCEEDED) when what one node added would leave the safe integers;
   * CounterFullError (or its code COUNTER_FULL) when the counter remembers limits.maxIdsPerCounter
   * ids.
   * @param by any finite number, also below 0
   */
  increment (
    key: string,
    field: NameOf<S, 'counter'>,
    by = 1,
    options: RepeatableOptions = NONE
  ): Promise<void> {
    return this.#operate(key, [{ kind: 'increment', field, by }], options, REPEATABLE)
  }

  /**
   * Adds one element, or several, to a set. An element is a boolean, a finite number, or a text of
   * at most limits.maxElementLength characters; at most limits.maxClaimsPerEntry in one call.
   * Against a removal at the same time elsewhere the add wins. A call that is repeated with its id
   * does not bring back an element that was removed meanwhile. Fails as put does.
   */
  addToSet (
    key: string,
    field: NameOf<S, 'set'>,
    elements: Element | readonly Element[],
    options: RepeatableOptions = NONE
  ): Promise<void> {
    return this.#operate(
      key,
      listOf(elements).map(element => ({ kind: 'add', field, element })),
      options,
      REPEATABLE
    )
  }

  /**
   * Removes one element, or several, from a set: as many of their adds as the holder has seen.
   * Fails as addToSet does.
   */
  removeFromSet (
    key: string,
    field: NameOf<S, 'set'>,
    elements: Element | readonly Element[],
    options: AckOptions = NONE
  ): Promise<void> {
    return this.#operate(
      key,
      listOf(elements).map(element => ({ kind: 'remove', field, element })),
      options
    )
  }

  /** Sets a maximum to a finite number, unless it is as great already. Fails as put does. */
  raiseTo (
    key: string,
    field: NameOf<S, 'max'>,
    value: number,
    options: AckOptions = NONE
  ): Promise<void> {
    return this.#operate(key, [{ kind: 'max', field, value }], options)
  }

  /** Sets a minimum to a finite number, unless it is as small already. Fails as put does. */
  lowerTo (
    key: string,
    field: NameOf<S, 'min'>,
    value: number,
    options: AckOptions = NONE
  ): Promise<void> {
    return this.#operate(key, [{ kind: 'min', field, value }], options)
  }

  #operate (
    key: string,
    operations: readonly Operation[],
    options: RepeatableOptions,
    known = ACK
  ): Promise<void> {
    const checked = checkKey(key, this.#limits)
    for (const { field, kind } of operations) this.#kinds.assert(field, kindOfOperation(kind).name)
    refuse(
      options,
      'at',
      'operations on counters, sets, maxima and minima: their value does not depend on time'
    )
    refuse(
      options,
      'ttlMs',
      'operations on counters, sets, maxima and minima: unset the field when its time is over'
    )
    checkOptions(
      options,
      known,
      known === REPEATABLE
        ? 'operations on counters, sets, maxima and minima'
        : 'operations that come to the same when they are repeated'
    )
    const { id } = options
    const follows = this.#recentAdds.has(checked)
    const body = checkBody(
      { operations: operations.map(operation => marked(operation, id !== undefined, follows)) },
      this.#limits
    )
    const entered = this.dispatcher.mark(
      id === undefined ? id : checkId(id, this.#limits),
      operations.every(({ kind }) => kind === 'remove')
    )
    const done = this.dispatcher.send({ key: checked, ...body, ...entered }, options)
    if (operations.some(({ kind }) => kind === 'add')) {
      this.#recentAdds.note(checked)
      done.then(() => this.#recentAdds.note(checked), () => {})
    }
    return done
  }

  #registers (fields: RegistersOf<S>): Row {
    const checked = checkFields(fields, this.#limits)
    this.#kinds.assertRegisters(checked)
    return rowOf(checked)
  }
}

/**
 * The operation with all that its holder has to know. Copies of an add are one add in any case.
 * @param hasId whether its program may repeat it
 * @param follows whether this process has just added to the record
 */
function marked (operation: Operation, hasId: boolean, follows: boolean): Operation {
  if (operation.kind === 'increment' && hasId) return { ...operation, once: true }
  return operation.kind === 'remove' && follows ? { ...operation, follows } : operation
}

/** A hole becomes undefined, which is then refused by name. */
function listOf (elements: Element | readonly Element[]): readonly Element[] {
  return Array.isArray(elements) ? Array.from(elements as Element[]) : [elements as Element]
}

/** The options of a call that puts later. @throws TypeError naming one that is none of put */
export function readPutOptions (options: PutOptions, where: string): PutOptions {
  checkOptions(options, PUT, where)
  const given = readOptions(options, PUT)
  return given.at instanceof Date ? { ...given, at: new Date(given.at) } : given
}

function checkOptions (options: object, known: ReadonlySet<string>, where: string): void {
  if (options !== NONE) assertKnown(options, known, where)
}

/** Options that do not belong to a call are a mistake that types do not always show. */
function refuse (options: object | null, option: 'at' | 'ttlMs', where: string): void {
  // Its own: a list, which checkOptions refuses, has another `at`.
  if (options !== null && Object.hasOwn(options, option) && isGiven(options, option)) {
    throw new TypeError(`${option} is no option of ${where}`)
  }
}

function isGiven (options: object, option: string): boolean {
  return (options as { readonly [name: string]: unknown })[option] !== undefined
}
