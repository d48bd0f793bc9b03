/** Calls on a cache as a whole: listing and removing consumer groups, export and import. */
import { checkKey } from '../../engine/base/values.js'
import { CALL_OPTIONS, checkCall, checkCallOptions, NONE,
  type CallOptions } from '../../engine/calls/call.js'
import { assertKnown, readOptions } from '../../engine/checks/known.js'
import { describe } from '../../engine/checks/plain.js'
import { ClosedError } from '../../engine/errors.js'
import { timeSlicerOf } from '../../engine/turns.js'
import { forgetGroup } from '../../pubsub/admin/forget-group.js'
import { listGroups, type ListedGroup } from '../../pubsub/admin/list-groups.js'
import { checkGroup } from '../../pubsub/consumer/options.js'
import type { ConsumerContext } from '../../pubsub/context.js'
import { exportAll, type ExportOptions } from '../../pubsub/portable/export.js'
import type { Exported } from '../../pubsub/portable/exported.js'
import { Import, type ImportOptions, type ImportResult } from '../../pubsub/portable/import.js'
import { drawIncarnation } from '../incarnation.js'
import type { Schema } from './cache-schema.js'
import { CacheWrites, type WritesOptions } from './cache-writes.js'
import { assertIfForgotten } from './dating.js'

const EXPORT: ReadonlySet<string> = new Set<keyof ExportOptions>([...CALL_OPTIONS, 'after',
  'groups'])
const IMPORT: ReadonlySet<string> = new Set<keyof ImportOptions>([...CALL_OPTIONS, 'after',
  'stores', 'onStored', 'ifForgotten', 'onLeftOut'])

export interface CacheOptions
  extends Omit<WritesOptions, 'name' | 'limits' | 'router' | 'monotonic' | 'turns' | 'ports'>
{
  /**
   * Shared by the cache's reads and consumers. Its writes use the same router, limits and ports.
   */
  readonly readers: ConsumerContext
}

export class CacheAdmin<S extends Schema = Schema> extends CacheWrites<S> {
  protected readonly closing = new AbortController()
  readonly #options: CacheOptions

  constructor (options: CacheOptions) {
    const { router, limits, ports } = options.readers
    const turns = timeSlicerOf(ports)
    super({ ...options, name: router.cache, limits, router, monotonic: ports.clock, turns, ports })
    this.#options = options
  }

  /**
   * Lists the consumer groups that have committed cursors, sorted by name. `timeoutMs` applies to
   * each placement group.
   * @throws TypeError at once; rejects with UnavailableError, TimeoutError, AbortedError
   */
  consumerGroups (options: CallOptions = NONE): Promise<ListedGroup[]> {
    this.assertOpen()
    checkCallOptions(options, 'consumerGroups')
    const { readers } = this.#options
    return timeSlicerOf(readers.ports).atEnd(listGroups(readers, options))
  }

  /**
   * Removes a consumer group. Its cursors no longer keep tombstones from being purged, and its name
   * can be reused. Stop its consumers first: while one runs, the call rejects with GroupInUseError.
   * A later consumer of that name starts from the beginning, with every non-empty shard in
   * `resets`, so it ends with DeletesMissedError unless it handles them. To read everything again,
   * use `resetGroup` instead. Removing a paused group needs the role `admin`.
   * @returns whether the group existed. It returns false only after an in-sync replica of every
   *   placement group has answered
   * @throws TypeError, ConfigError, LimitError or ValueError at once, and FutureVersionError if the
   *   clock of this process is too far ahead. Rejects with UnavailableError or TimeoutError if no
   *   replica of a placement group answers, or with AbortedError; the call can then be repeated
   */
  forgetGroup (group: string, options: CallOptions = NONE): Promise<boolean> {
    this.assertOpen()
    const { readers, readers: { limits } } = this.#options
    checkGroup(group, limits)
    checkCallOptions(options, 'forgetGroup')
    const version = this.dispatcher.versionAt()
    return timeSlicerOf(readers.ports).atEnd(forgetGroup(readers, group, version, options))
  }

  /**
   * Exports all records with their field kinds, times, expiries and tombstones, for `import`. It
   * yields a header, the entries and an end marker. Records written during the export may or may
   * not be included.
   * @throws TypeError, ConfigError, ValueError, LimitError at once; while reading UnavailableError,
   *   TimeoutError, AbortedError
   */
  export (given: ExportOptions = {}): AsyncGenerator<Exported, void, undefined> {
    const options = this.#checkTransferOptions(given, EXPORT, 'export')
    const { readers } = this.#options
    const { groups = [] } = options
    if (!Array.isArray(groups)) {
      throw new TypeError(`groups must be an array of names, got ${describe(groups)}`)
    }
    for (const group of groups) checkGroup(group, readers.limits)
    return exportAll(readers, { ...options, groups: [...new Set<string>(groups)] })
  }

  /**
   * Merges an export of any cache into this one: `await to.import(from.export())`. Of two writes to
   * a field, the later one wins. Whatever cannot be merged with the existing data is skipped and
   * counted in `leftOut`. Importing again changes no record, but delivers the records to consumers
   * again.
   * @throws TypeError, ValueError, LimitError at once. Rejects with the code INPUT_UNREADABLE if an
   *   item is invalid or the end marker is missing, with ConfigError if `stores` exceeds the
   *   replicas, and with the errors of a durable put. Part of the export may be imported by then
   */
  import (
    items: AsyncIterable<Exported> | Iterable<Exported>,
    given: ImportOptions = {}
  ): Promise<ImportResult> {
    const options = this.#checkTransferOptions(given, IMPORT, 'import')
    const { stores, onStored, onLeftOut, ifForgotten } = options
    const { readers } = this.#options
    if (
      typeof items !== 'object' || items === null ||
      !(Symbol.asyncIterator in items || Symbol.iterator in items)
    ) {
      throw new TypeError(`import needs the items of an export, got ${describe(items)}`)
    }
    assertIfForgotten(ifForgotten)
    if (stores !== undefined) this.dispatcher.check({ ack: { durable: stores } })
    for (const [name, listener] of Object.entries({ onStored, onLeftOut })) {
      if (listener === undefined || typeof listener === 'function') continue
      throw new TypeError(`${name} must be a function, got ${describe(listener)}`)
    }
    const importing = new Import(readers, {
      drawIncarnation: () => drawIncarnation(readers.ports),
      dateOf: atMs => this.dispatcher.versionAt(atMs)
    }, options)
    return timeSlicerOf(readers.ports).atEnd(importing.run(items))
  }

  /**
   * The shard of a key, numbered as in `change.shard` and `resets`. If you store the shard with
   * your rows, use this after an import into a cache with a different number of shards.
   * @throws TypeError, ValueError, LimitError; UnavailableError if no node that runs the cache has
   *   been found yet
   */
  shardOf (key: string): number {
    const { router, limits } = this.#options.readers
    return router.topology.shardOf(checkKey(key, limits))
  }

  #checkTransferOptions<T extends ExportOptions> (given: T, known: ReadonlySet<string>, call: string): T {
    this.assertOpen()
    assertKnown(given, known, call)
    checkCall(given)
    if (given.after !== undefined) checkKey(given.after, this.#options.readers.limits)
    return readOptions(given, known)
  }

  /**
   * The version at which a reader starts for this time. Default: now.
   * @throws FutureVersionError
   */
  protected beginningAt (atMs?: number): () => number {
    const { clock } = this.#options
    if (atMs === undefined) return clock.present()
    const version = clock.versionAt(atMs)
    return () => version
  }

  /** @throws ClosedError */
  protected assertOpen (): void {
    if (this.closing.signal.aborted) throw new ClosedError(`cache ${this.name}`)
  }
}
