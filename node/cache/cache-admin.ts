/** The calls that are about a cache as a whole: its consumer groups, its export and import. */
import { checkKey } from '../../engine/base/values.js'
import { CALL_OPTIONS, checkCall, checkCallOptions, NONE,
  type CallOptions } from '../../engine/calls/call.js'
import { assertKnown, readOptions } from '../../engine/checks/known.js'
import { describe } from '../../engine/checks/plain.js'
import { ClosedError } from '../../engine/errors.js'
import { turnsOf } from '../../engine/turns.js'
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
  /** Shared by the cache's reads and its consumers; its writes take their surroundings from it. */
  readonly readers: ConsumerContext
}

export class CacheAdmin<S extends Schema = Schema> extends CacheWrites<S> {
  protected readonly closing = new AbortController()
  readonly #options: CacheOptions

  constructor (options: CacheOptions) {
    const { router, limits, ports } = options.readers
    const turns = turnsOf(ports)
    super({ ...options, name: router.cache, limits, router, monotonic: ports.clock, turns, ports })
    this.#options = options
  }

  /**
   * The consumer groups that have committed cursors, sorted by name. `timeoutMs` is for each
   * placement group.
   * @throws TypeError at once; rejects with UnavailableError, TimeoutError, AbortedError
   */
  consumerGroups (options: CallOptions = NONE): Promise<ListedGroup[]> {
    this.assertOpen()
    checkCallOptions(options, 'consumerGroups')
    const { readers } = this.#options
    return turnsOf(readers.ports).atEnd(listGroups(readers, options))
  }

  /**
   * Forgets a consumer group that is not needed any more: its committed cursors hold back no
   * dropping of tombstones from then on, and its name is free. End its consumers first: while one
   * runs, the call rejects with GroupInUseError. Who consumes under the name later begins anew,
   * with all shards that have something in `resets`. A paused group needs the role `admin`.
   * @returns whether there was such a group; false needs a proven holder of each placement group
   * @throws TypeError, ConfigError, LimitError, ValueError at once, and FutureVersionError where
   *   the clock of this process is too far ahead; rejects with UnavailableError or TimeoutError
   *   when a placement group has no holder that answers, AbortedError: the call may be repeated
   */
  forgetGroup (group: string, options: CallOptions = NONE): Promise<boolean> {
    this.assertOpen()
    const { readers, readers: { limits } } = this.#options
    checkGroup(group, limits)
    checkCallOptions(options, 'forgetGroup')
    const version = this.dispatcher.versionAt()
    return turnsOf(readers.ports).atEnd(forgetGroup(readers, group, version, options))
  }

  /**
   * All records with their kinds, times, expiries and tombstones, for `import`: a head, entries,
   * and an end (docs/export.md). Records written meanwhile may or may not be among them.
   * @throws TypeError, ConfigError, ValueError, LimitError at once; while reading UnavailableError,
   *   TimeoutError, AbortedError
   */
  export (given: ExportOptions = {}): AsyncGenerator<Exported, void, undefined> {
    const options = this.#checked(given, EXPORT, 'export')
    const { readers } = this.#options
    const { groups = [] } = options
    if (!Array.isArray(groups)) {
      throw new TypeError(`groups must be an array of names, got ${describe(groups)}`)
    }
    for (const group of groups) checkGroup(group, readers.limits)
    return exportAll(readers, { ...options, groups: [...new Set<string>(groups)] })
  }

  /**
   * Merges an export of any cache into this one: `await to.import(from.export())`. Of two writes of
   * a field the later one stands. Whatever cannot be merged with what is here is left out, and
   * told: look at `leftOut`. A second import changes no record, and gives consumers the records
   * again.
   * @throws TypeError, ValueError, LimitError at once; rejects with the code INPUT_UNREADABLE where
   *   an item cannot be used or the end is missing, with ConfigError for more `stores` than
   *   replicas, and as a durable put does. A part may be imported then
   */
  import (
    items: AsyncIterable<Exported> | Iterable<Exported>,
    given: ImportOptions = {}
  ): Promise<ImportResult> {
    const options = this.#checked(given, IMPORT, 'import')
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
    return turnsOf(readers.ports).atEnd(importing.run(items))
  }

  /**
   * The shard of a key, as `change.shard` and `resets` name it. A program that keeps the shard with
   * its records needs it after an import into another number of shards.
   * @throws TypeError, ValueError, LimitError; UnavailableError before a node was heard of that
   *   runs the cache
   */
  shardOf (key: string): number {
    const { router, limits } = this.#options.readers
    return router.topology.shardOf(checkKey(key, limits))
  }

  #checked<T extends ExportOptions> (given: T, known: ReadonlySet<string>, call: string): T {
    this.assertOpen()
    assertKnown(given, known, call)
    checkCall(given)
    if (given.after !== undefined) checkKey(given.after, this.#options.readers.limits)
    return readOptions(given, known)
  }

  /** The version from which a reader begins at a time. Default: now. @throws FutureVersionError */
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
