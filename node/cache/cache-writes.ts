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
import { checkId, checkKey } from '../../engine/base/values.js'
import { checkedRow, NO_ROW, type Row } from '../../engine/row/row.js'
import { checkBody, type Write } from '../../engine/write/write.js'
import type { FieldKinds, NameOf, RegistersOf, Schema } from './cache-schema.js'
import { assertIfForgotten, eventVersion } from './dating.js'
import { checkRecords } from './many-records.js'
import { cutPatch, type Patch } from './patch.js'
import { putPartsOf } from './put-parts.js'
import { RecentAdds } from './recent-adds.js'
import { WriteDispatcher, type WriteDispatcherOptions } from './write-dispatcher.js'
import { ACK, type AckOptions, assertOptions, PUT, readPutOptions, refuse, REPEATABLE, WRITE,
  type PutOptions, type RepeatableOptions, type WriteOptions } from './write-options.js'

export interface WritesOptions extends WriteDispatcherOptions {
  readonly limits: Limits
  readonly kinds: FieldKinds
  /** Default: the usual one. */
  readonly dispatcherOf?: ((options: WriteDispatcherOptions) => WriteDispatcher) | undefined
}

export class CacheWrites<S extends Schema = Schema> {
  readonly name: string
  protected readonly dispatcher: WriteDispatcher
  readonly #limits: Limits
  readonly #kinds: FieldKinds
  readonly #recentAdds: RecentAdds

  constructor (options: WritesOptions) {
    this.name = options.name
    this.dispatcher = options.dispatcherOf?.(options) ?? new WriteDispatcher(options)
    this.#limits = options.limits
    this.#kinds = options.kinds
    this.#recentAdds = new RecentAdds(options.monotonic, options.limits.maxWritesInFlight)
    putPartsOf.set(this, {
      ports: options.ports,
      check: (key, fields) => {
        checkKey(key, this.#limits)
        return this.#registers(fields)
      },
      send: (key, row, how) => this.dispatcher.start(this.dispatcher.stamped(key, row, how), how),
      defaultTimeoutMs: options.defaultTimeoutMs,
      isWindowFull: () => this.dispatcher.isWindowFull,
      sendBackdated: (key, row, version, how) =>
        this.dispatcher.send(this.dispatcher.backdated(key, row, version, how.ttlMs), how),
      now: () => options.clock.now(),
      versionAt: at => eventVersion(options.clock, at)
    })
  }

  /**
   * Sets fields of a record; its other fields stay. Readable at once where it was written.
   * @throws TypeError, ValueError, LimitError, KindError (a field declared as another kind),
   *   FutureVersionError (`at`, or without it the clock of this process, is too far ahead),
   *   ConfigError (a write concern that cannot be reached), ClosedError (nothing changed).
   *   Rejects with BusyError (256 MiB of writes wait already); KindError, or a RemoteError of its
   *   code FIELD_KIND, when the record has a field as another kind (nothing changed),
   *   WriteConcernError (the write stands), TimeoutError or UnavailableError; without `at` with
   *   ShadowedError, when a clock that was far ahead has dated what is there, and rarely with
   *   OvertakenError; with `at` with the code EVENT_TOO_OLD (see `ifForgotten`)
   */
  put (key: string, fields: RegistersOf<S>, options: PutOptions = NONE): Promise<void> {
    assertOptions(options, PUT, 'put')
    return this.dispatcher.send(this.#putOf(key, fields, options), options)
  }

  /**
   * As a put for each pair of key and fields, in their order, with one promise for all (SPEC K10).
   * All are checked first: where the call throws, nothing was sent.
   *
   * Not one atomic step. When records fail, the promise rejects once all have ended, and others may
   * have taken effect. Its error is that of one record: a retryable one, if any. The next flush
   * names keys that failed.
   * @param records a list or a Map, for example: at most limits.maxRecordsPerCall (4,096)
   * @param given the options of put, for each record
   * @throws as put does; LimitError also for more records or bytes than can be on their way
   */
  putMany (
    records: Iterable<readonly [key: string, fields: RegistersOf<S>]>,
    given: PutOptions = NONE
  ): Promise<void> {
    const options = readPutOptions(given, 'putMany')
    this.dispatcher.check(options)
    // Dated when all are read: the program's iterator may write too.
    const checked = checkRecords(records, fields => this.#registers(fields), this.#limits)
    return this.dispatcher.sendAll(this.dispatcher.allStamped(checked, options), options)
  }

  /** Sets the whole record: every other field goes, of whatever kind it is. Fails as put does. */
  replace (key: string, fields: RegistersOf<S>, options: PutOptions = NONE): Promise<void> {
    assertOptions(options, PUT, 'replace')
    return this.dispatcher.send({ ...this.#putOf(key, fields, options), clears: true }, options)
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
    assertOptions(options, WRITE, 'patch')
    const checked = checkKey(key, this.#limits)
    const parts = cutPatch(fields, this.#kinds, this.#limits)
    const { ifForgotten } = options
    assertIfForgotten(ifForgotten) // a patch of sequenced fields alone is not stamped
    const writes = parts.map(({ body, at = options.at }): Write => ({
      key: checked,
      ...body,
      ...body.operations === undefined
        ? this.dispatcher.stamped(checked, body.row, { at, ifForgotten })
        : this.dispatcher.mark(checked)
    }))
    return this.dispatcher.sendAll(writes, options)
  }

  /**
   * Removes fields of a record, of whatever kind. Counters, sets and the like begin anew after it.
   * Fails as put does.
   */
  unset (key: string, names: readonly NameOf<S>[], options: WriteOptions = NONE): Promise<void> {
    assertOptions(options, WRITE, 'unset')
    const checked = checkKey(key, this.#limits)
    return this.#remove(checked, checkBody({ unset: names }, this.#limits).row, options)
  }

  /**
   * Removes a record. Writes older than this never bring it back, however late they arrive. Fails
   * as put does.
   */
  delete (key: string, options: WriteOptions = NONE): Promise<void> {
    assertOptions(options, WRITE, 'delete')
    return this.#remove(checkKey(key, this.#limits), NO_ROW, options)
  }

  #remove (key: string, row: Row, options: WriteOptions): Promise<void> {
    const { at, ifForgotten } = options
    return this.dispatcher.send(this.dispatcher.stamped(key, row, { at, ifForgotten }), options)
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
    assertOptions(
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
      checked,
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

  #putOf (key: string, fields: unknown, options: PutOptions): Write {
    return this.dispatcher.stamped(checkKey(key, this.#limits), this.#registers(fields), options)
  }

  #registers (fields: unknown): Row {
    const row = checkedRow(fields, this.#limits)
    this.#kinds.assertRegisters(row.shape.names)
    return row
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
