/** Writes. */
import type { Operation } from '../../engine/fields/kinds.js'
import { kindOfOperation } from '../../engine/fields/lookup.js'
import type { Element } from '../../engine/fields/set.js'
import type { Limits } from '../../engine/limits.js'
import { NONE } from '../../engine/calls/call.js'
import { checkId, checkKey } from '../../engine/base/values.js'
import { checkedRow, NO_ROW, type Row } from '../../engine/row/row.js'
import { LimitError } from '../../engine/errors.js'
import { checkBody, checkOperations, writeIdentityOf, MAX_OFFSET_OF_PUT, stampOfOffset, type WriteIdentity,
  type Write } from '../../engine/write/write.js'
import type { FieldKinds, NameOf, RegistersOf, Schema } from './cache-schema.js'
import { assertIfForgotten, eventVersion, type WriteTimeOptions } from './dating.js'
import { checkRecords } from './many-records.js'
import { splitPatch, type Patch } from './patch.js'
import { putPartsOf } from './put-parts.js'
import { RecentAdds } from './recent-adds.js'
import { checkPosition, partitionNumberOf } from './source-position.js'
import { WriteDispatcher, type WriteDispatcherOptions } from './write-dispatcher.js'
import { assertOptions, INCREMENT, MUST_APPLY, POSITIONED_PUT, PUT, readPutOptions, rejectOption,
  REPEATABLE, UPDATE, WRITE, type IncrementOptions, type OperationOptions,
  type PositionedPutOptions, type PutOptions, type RepeatableOptions, type UpdateOptions,
  type WriteOptions } from './write-options.js'

export interface WritesOptions extends WriteDispatcherOptions {
  readonly limits: Limits
  readonly kinds: FieldKinds
  /** Default: a plain WriteDispatcher. */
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
      isWindowFull: () => this.dispatcher.isWindowFull,
      sendBackdated: (key, row, version, how) =>
        this.dispatcher.send(this.dispatcher.backdated(key, row, version, how.ttlMs), how),
      now: () => options.clock.now(),
      versionAt: at => eventVersion(options.clock, at)
    })
  }

  /**
   * Sets fields of a record and leaves its other fields unchanged. The write is readable at once on
   * the node that accepted it.
   * @throws at once, with nothing changed: TypeError, ValueError, LimitError, ClosedError;
   *   KindError if the schema declares a field as another kind; FutureVersionError if `at`, or
   *   without it the clock of this process, is too far ahead; ConfigError if the write concern
   *   cannot be reached
   * @throws by rejecting: BusyError if 256 MiB of writes are queued; KindError, or a RemoteError
   *   with the code FIELD_KIND, if the record has a field as another kind (nothing changed);
   *   WriteConcernError (the write was applied); TimeoutError; UnavailableError. Without `at`:
   *   ShadowedError if the record has a timestamp from a clock that was far ahead, and rarely
   *   OvertakenError. With `at`: the code EVENT_TOO_OLD (see `ifForgotten`)
   */
  put (key: string, fields: RegistersOf<S>, options: PositionedPutOptions = NONE): Promise<void> {
    assertOptions(options, POSITIONED_PUT, 'put')
    const write = this.#putOf(key, fields, options)
    return this.dispatcher.send(
      options.position === undefined ? write : this.#positioned(write, options),
      options
    )
  }

  #positioned (write: Write, { at, position }: PositionedPutOptions): Write {
    const { offset } = checkPosition(position, this.#limits)
    if (at === undefined) {
      throw new TypeError('the position of a put orders events of equal time, so it needs `at`')
    }
    if (offset > MAX_OFFSET_OF_PUT) {
      throw new LimitError(`position.offset of a put must be below 2^48, got ${offset}`)
    }
    // Use the original event time. The version of a current event may have been raised above that
    // of an earlier call, which would let it win over a greater offset.
    const version = write.firstVersion ?? write.version
    return { ...write, version, stamp: stampOfOffset(offset), written: write.stamp }
  }

  /**
   * Like one `put` for each pair of key and fields, in order, with one promise for all. Every
   * record is validated first, so nothing was sent if the call throws.
   *
   * The call is not atomic. If some records fail, the promise rejects after all have finished, and
   * the others may have been written. It rejects with the error of one record, preferring a
   * retryable one. The next `flush` lists keys that failed.
   * @param records an iterable such as an array or a Map, of at most `limits.maxRecordsPerCall`
   *   (4,096) records
   * @param given the options of `put`, applied to each record
   * @throws the errors of `put`; also LimitError for more records or bytes than may be in flight
   */
  putMany (
    records: Iterable<readonly [key: string, fields: RegistersOf<S>]>,
    given: PutOptions = NONE
  ): Promise<void> {
    const options = readPutOptions(given, 'putMany')
    this.dispatcher.check(options)
    // Assign timestamps only after all records are read, because the caller's iterator may write
    // too.
    const checked = checkRecords(records, fields => this.#registers(fields), this.#limits)
    return this.dispatcher.sendAll(this.dispatcher.allStamped(checked, options), options)
  }

  /** Sets the whole record, and removes all its other fields of any kind. Fails as `put` does. */
  replace (key: string, fields: RegistersOf<S>, options: PutOptions = NONE): Promise<void> {
    assertOptions(options, PUT, 'replace')
    return this.dispatcher.send({ ...this.#putOf(key, fields, options), clears: true }, options)
  }

  /**
   * Sets or unsets fields that each have their own event time, or a sequence number from their
   * source: `patch('k', { price: { value: 2.6, at: eventTime }, stock: { value: 5, sequence: 1234
   * }, old: { value: undefined } })`.
   *
   * A field without a value is unset. A field without a time gets `at` of the options, or the
   * current time. In a sequenced field the greatest sequence number wins regardless of clocks, and
   * the time only decides which deletes end the value. Writes without a number are refused.
   *
   * The call is not atomic. It makes one write for the registers of each time, and one for its
   * sequenced fields. If one fails, the promise rejects after all have finished, and the others
   * may have been applied. Repeating the patch is harmless. Otherwise it fails as `put` does.
   */
  patch (key: string, fields: Patch<S>, options: WriteOptions = NONE): Promise<void> {
    rejectOption(options, 'ttlMs', 'patch. Write fields that expire with put')
    assertOptions(options, WRITE, 'patch')
    const checked = checkKey(key, this.#limits)
    const parts = splitPatch(fields, this.#kinds, this.#limits)
    const { ifForgotten } = options
    const writes = parts.map(({ body: { row, operations }, at = options.at }): Write =>
      operations === undefined
        ? this.dispatcher.stamped(checked, row, { at, ifForgotten })
        : this.#dated(checked, operations, { at, ifForgotten })
    )
    return this.dispatcher.sendAll(writes, options)
  }

  /**
   * Removes fields of any kind from a record. A counter, set or similar field starts from empty if
   * it is written again. Fails as `put` does.
   */
  unset (key: string, names: readonly NameOf<S>[], options: WriteOptions = NONE): Promise<void> {
    assertOptions(options, WRITE, 'unset')
    const checked = checkKey(key, this.#limits)
    return this.#remove(checked, checkBody({ unset: names }, this.#limits).row, options)
  }

  /**
   * Removes a record. Writes with an older time do not bring it back, however late they come. With
   * `at`, it leaves the fields and operations that are dated later. Fails as put does.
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
   * Adds to a counter. The increments of all writers add up, and each counts once.
   *
   * If a node does not answer, the increment is retried on another replica. Give it an `id` or a
   * `position` if your program may repeat the call. Otherwise the call rejects with
   * OutcomeUnknownError if no replica answers in time: the increment then counted once or not at
   * all. After a WriteConcernError it has counted, and will still replicate.
   * @param by any finite number, including negative ones
   * @throws the errors of `put`; LimitError (or a RemoteError with the code LIMIT_EXCEEDED) if the
   *   counter would leave the safe integers
   */
  increment (
    key: string,
    field: NameOf<S, 'counter'>,
    by = 1,
    options: IncrementOptions = NONE
  ): Promise<void> {
    assertOptions(options, INCREMENT, 'increment')
    const { id, position } = options
    const kind = 'increment'
    if (position === undefined) {
      const increment: Operation = id === undefined
        ? { kind, field, by, retryUntil: this.dispatcher.endOfCall(options) }
        : { kind, field, by, once: true }
      return this.#operate(key, [increment], options)
    }
    if (id !== undefined) throw new TypeError('an increment takes an id or a position, not both')
    const checked = checkPosition(position, this.#limits)
    const increment: Operation = { kind, field, by, partition: partitionNumberOf(checked) }
    return this.#operate(key, [increment], options, { writer: 1, sequence: checked.offset })
  }

  /**
   * Adds one or more elements to a set, at most `limits.maxClaimsPerEntry` in one call. An element
   * is a boolean, a finite number, or a string of at most `limits.maxElementLength` characters. An
   * add wins over a concurrent removal. Repeating a call with the same `id` does not bring back an
   * element that was removed in between. Fails as `put` does.
   */
  addToSet (
    key: string,
    field: NameOf<S, 'set'>,
    elements: Element | readonly Element[],
    options: RepeatableOptions = NONE
  ): Promise<void> {
    rejectOption(options, 'ttlMs', 'addToSet, because elements do not expire. Remove them instead')
    assertOptions(options, REPEATABLE, 'addToSet')
    const adds = listOf(elements).map(element => ({ kind: 'add', field, element } as const))
    const done = this.#operate(key, adds, options)
    this.#recentAdds.note(key)
    done.then(() => this.#recentAdds.note(key), () => {})
    return done
  }

  /**
   * Removes one or more elements from a set. It cancels the adds that the replica has seen, so a
   * concurrent add survives. With `at`, it cancels the adds that are dated before it. Fails as
   * `addToSet` does.
   */
  removeFromSet (
    key: string,
    field: NameOf<S, 'set'>,
    elements: Element | readonly Element[],
    options: OperationOptions = NONE
  ): Promise<void> {
    assertOptions(options, WRITE, 'removeFromSet')
    const follows = this.#recentAdds.has(key)
    return this.#operate(
      key,
      listOf(elements).map(element => ({ kind: 'remove', field, element, follows })),
      options
    )
  }

  /**
   * Raises a maximum field to a finite number, unless it is already that high. Fails as `put` does.
   */
  raiseTo (
    key: string,
    field: NameOf<S, 'max'>,
    value: number,
    options: OperationOptions = NONE
  ): Promise<void> {
    assertOptions(options, WRITE, 'raiseTo')
    return this.#operate(key, [{ kind: 'max', field, value }], options)
  }

  /**
   * Lowers a minimum field to a finite number, unless it is already that low. Fails as `put` does.
   */
  lowerTo (
    key: string,
    field: NameOf<S, 'min'>,
    value: number,
    options: OperationOptions = NONE
  ): Promise<void> {
    assertOptions(options, WRITE, 'lowerTo')
    return this.#operate(key, [{ kind: 'min', field, value }], options)
  }

  /**
   * Merges a Yjs update into a document. Repeating it is harmless. If it depends on updates that
   * have not arrived, it is stored, and shows once they have.
   * @param update in the format V1, as a Y.Doc's 'update' event and `Y.encodeStateAsUpdate` give it
   * @throws the errors of `put`. Rejects, with nothing changed, with the codes VALUE_REFUSED for an
   *   invalid update, DOCUMENT_DELETED, and LIMIT_EXCEEDED if the document would exceed
   *   `limits.maxDocumentBytes` (4 MiB) or too many of its updates would wait
   */
  applyUpdate (
    key: string,
    field: NameOf<S, 'document'>,
    update: Uint8Array,
    options: UpdateOptions = NONE
  ): Promise<void> {
    assertOptions(options, UPDATE, 'applyUpdate')
    const { generation } = options
    const edit = { kind: 'edit', field, update, generation, mustApply: MUST_APPLY in options }
    return this.#operate(key, [edit as Operation], options)
  }

  #operate (
    key: string,
    given: readonly Operation[],
    options: IncrementOptions,
    identity = options.id === undefined ? undefined : writeIdentityOf(checkId(options.id, this.#limits))
  ): Promise<void> {
    const checked = checkKey(key, this.#limits)
    for (const { field, kind } of given) this.#kinds.assert(field, kindOfOperation(kind).name)
    const operations = checkOperations(given, this.#limits)
    return this.dispatcher.send(this.#dated(checked, operations, options, identity), options)
  }

  /** @param operations checked copies, which are given their times */
  #dated (
    key: string,
    operations: readonly Operation[],
    dating: WriteTimeOptions,
    identity?: WriteIdentity
  ): Write {
    assertIfForgotten(dating.ifForgotten)
    const isRemoval = operations[0]?.kind === 'remove'
    const { version, stamp, entered } = this.dispatcher.mark(key, identity, isRemoval)
    const times = this.dispatcher.timesOf(key, version, dating)
    for (const operation of operations) Object.assign(operation, times)
    const write = { key, row: NO_ROW, operations, version, stamp, entered }
    return dating.ifForgotten === 'take' ? { ...write, takesForgotten: true } : write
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

/** A hole in a sparse array becomes undefined, which validation then rejects. */
function listOf (elements: Element | readonly Element[]): readonly Element[] {
  return Array.isArray(elements) ? Array.from(elements as Element[]) : [elements as Element]
}
