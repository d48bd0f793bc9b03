/**
 * Watches, and the near cache that is built on them. A watch is a consumer without a group (SPEC
 * C31). It commits nothing, so it leaves no state on a node, and no tombstone waits for it.
 */
import { checkCallOptions, interruptible, NONE, type CallOptions } from '../../engine/async/call.js'
import { setNewest } from '../../engine/base/collections.js'
import { checkKey, type Fields } from '../../engine/base/values.js'
import type { Change } from '../../engine/changes.js'
import { assertKnown, describe } from '../../engine/checks/arguments.js'
import { assertInteger, assertString } from '../../engine/checks/options.js'
import { ClosedError, ConfigError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { elapsedWithSuspendMs } from '../../engine/ports.js'
import { timeSlicerOf } from '../../engine/time-slices.js'
import { getIfAfter } from '../client/key-reads.js'
import type { ConsumerContext } from '../context.js'
import type { VersionAt } from '../cursors.js'
import { consumeChecked } from './consumer.js'
import { checkOptions, type CheckedOptions, type ConsumedBatch,
  type ConsumeOptions } from './options.js'
import { WATCHING } from './scope.js'

export interface WatchOptions
  extends Pick<ConsumeOptions, 'signal' | 'ratePerSecond' | 'skipUnchanged' | 'minIntervalMs'>
{
  /**
   * Watches only this record. The replica has to check each change in the key's placement group.
   */
  readonly key?: string
  /** Watches only keys with this prefix. Default: all keys. */
  readonly prefix?: string
  /** `'earliest'` first delivers all existing records. Default: `'latest'`. */
  readonly from?: 'earliest' | 'latest'
}

/** A batch of `watch`. At least one of `changes` and `resets` is not empty. */
export type WatchedBatch<C = Change> = Pick<ConsumedBatch<C>, 'changes' | 'resets'>

const WATCH_OPTIONS: ReadonlySet<string> = new Set<keyof WatchOptions>(['key', 'prefix', 'from',
  'signal', 'ratePerSecond', 'skipUnchanged', 'minIntervalMs'])

/** @throws the errors of checkOptions */
export function checkWatch (options: WatchOptions, limits: Limits, at: VersionAt): CheckedOptions {
  assertKnown(options, WATCH_OPTIONS, 'watch')
  const { key, prefix, from = 'latest', ...rest } = options
  if (!['earliest', 'latest'].includes(from)) {
    throw new ConfigError(
      `the option from of watch must be 'earliest' or 'latest', got ${describe(from)}`
    )
  }
  if (key !== undefined && prefix !== undefined) {
    throw new ConfigError('watch got both a key and a prefix. Pass only one of them')
  }
  if (prefix !== undefined) assertString('prefix', prefix)
  const start = key === undefined ? prefix : checkKey(key, limits)
  const filter = start === undefined ? {} : { filter: { prefix: start } }
  const checked = checkOptions({ ...rest, ...filter, from, group: 'any' }, limits, at)
  return asWatch(checked, key)
}

/**
 * Turns the options of a consumer into those of a watch.
 * @param key the only key to watch, if any
 */
export function asWatch (options: CheckedOptions, key?: string): CheckedOptions {
  const narrowed = key !== undefined && { onlyKey: key }
  return { ...options, group: WATCHING, member: undefined, ...narrowed }
}

/**
 * The watch starts at once, not with the loop, so that a program can take its snapshot in between.
 * @param closing see consumeChecked
 */
export function watchChanges (
  context: ConsumerContext,
  options: CheckedOptions,
  closing: AbortSignal
): AsyncGenerator<WatchedBatch, void, undefined> {
  const { onlyKey } = options
  const batches = consumeChecked(context, options, closing)
  const first = batches.next()
  first.catch(() => {}) // the error surfaces in the loop
  async function* watched (): AsyncGenerator<WatchedBatch, void, undefined> {
    try {
      for (let next = await first; next.done !== true; next = await batches.next()) {
        if (closing.aborted || options.signal?.aborted === true) return
        await next.value.commit() // sends nothing, but keeps the consumer's stats correct
        const changes = next.value.changes.filter(({ key }) => key === (onlyKey ?? key))
        const { topology } = context.router
        const resets = next.value.resets.filter(shard =>
          onlyKey === undefined || topology.childrenOf(shard).includes(topology.shardOf(onlyKey))
        )
        if (changes.length + resets.length > 0) yield { changes, resets }
      }
    } finally {
      await batches.return()
    }
  }
  return interruptible(returned => {
    returned.addEventListener('abort', () => void batches.return().catch(() => {}))
    return watched()
  })
}

/*
 * A near cache keeps records in this process, and drops each one when a watch reports a change
 * (SPEC C34).
 *
 *   a key   unknown --get--> loading --its record--> cached
 *              ^----------------'----a change, a reset, its age, or eviction
 *
 * A record is cached only if it is at least as new as the watch's cursor. Otherwise a replica that
 * is behind could return a state whose change the watch has already passed, and that state would
 * stay cached.
 */

export interface NearOptions {
  /** Caches only keys with this prefix, and receives only their changes. Default: all keys. */
  readonly prefix?: string
  /**
   * The most records to keep, including cached misses. The least recently used one is evicted.
   * Default: 10,000.
   */
  readonly maxRecords?: number
  /**
   * How stale a record can get while this process is cut off from the nodes, in milliseconds.
   * Default: 60,000.
   */
  readonly maxAgeMs?: number
}

interface CachedRecord {
  readonly askedMs: number
  /** Undefined while it is loading. */
  found?: { readonly fields: Fields | undefined }
}

const NEAR_OPTIONS: ReadonlySet<string> = new Set<keyof NearOptions>(['prefix', 'maxRecords',
  'maxAgeMs'])

/** The greatest age of a record in a near cache, in case no change reaches the process. */
const NEAR_AGE_MS = 60_000

export class NearCache<R = Fields> {
  /** Gets that were answered from this process's memory (`hits`), and all others (`misses`). */
  readonly counts = { hits: 0, misses: 0 }
  readonly #context: ConsumerContext
  readonly #options: Required<NearOptions>
  /** In LRU order: the most recently requested record is last. */
  readonly #cached = new Map<string, CachedRecord>()
  /** The cursor of the watch in each shard. */
  readonly #cursors = new Map<number, string>()
  readonly #batches: AsyncGenerator<ConsumedBatch, void, undefined>
  readonly #closing: AbortSignal
  #end: { readonly error: unknown } | undefined

  /**
   * Programs call `cache.near` instead.
   * @throws TypeError, ConfigError
   */
  constructor (context: ConsumerContext, given: NearOptions, at: VersionAt, closing: AbortSignal) {
    assertKnown(given, NEAR_OPTIONS, 'near')
    const { prefix = '', maxRecords = context.limits.maxKeysPerRead } = given
    const { maxAgeMs = NEAR_AGE_MS } = given
    assertInteger('maxRecords', maxRecords, 1)
    assertInteger('maxAgeMs', maxAgeMs, 1)
    const watch = checkWatch({ prefix }, context.limits, at)
    const keysOnly = { ...watch, filter: { prefix, fields: [] }, tellsCaughtUp: true }
    this.#context = context
    this.#closing = closing
    this.#options = { prefix, maxRecords, maxAgeMs }
    this.#batches = consumeChecked(context, keysOnly, closing)
    this.#watch().catch((error: unknown) => this.#endWith(error))
  }

  /**
   * Like `cache.get`, but a change becomes visible only when its notification has arrived, usually
   * within milliseconds. That also applies to writes of this process.
   * @throws the errors of `cache.get`; the error that ended the underlying watch; ClosedError
   */
  async get (key: string, options: CallOptions = NONE): Promise<R | undefined> {
    const { ports, limits, router } = this.#context
    checkKey(key, limits)
    checkCallOptions(options, 'get')
    const slicer = timeSlicerOf(ports)
    if (slicer.isOverSampled()) await slicer.next() // a loop of hits would starve the watch
    if (this.#closing.aborted) await this.close()
    if (this.#end !== undefined) throw this.#end.error
    const [cached, askedMs] = [this.#cached.get(key), elapsedWithSuspendMs(ports.clock)]
    if (cached?.found !== undefined && askedMs - cached.askedMs < this.#options.maxAgeMs) {
      this.counts.hits++
      return this.#keep(key, cached).found?.fields as R | undefined
    }
    this.counts.misses++
    const isWatched = !router.isUndiscovered && key.startsWith(this.#options.prefix)
    const cursor = isWatched ? this.#cursors.get(router.topology.shardOf(key)) : undefined
    // A second load would replace the first, and a hot key would never be cached.
    const isLoading = cached !== undefined && cached.found === undefined
    const loading = cursor === undefined || isLoading ? undefined : this.#keep(key, { askedMs })
    try {
      const { fields, isAfter } = await getIfAfter(this.#context, cursor, key, options)
      // If the key changed during the read, `loading` has already been removed from the map.
      if (loading !== undefined && isAfter) loading.found = { fields }
      return fields as R | undefined
    } finally {
      if (loading?.found === undefined && this.#cached.get(key) === loading) {
        this.#cached.delete(key)
      }
    }
  }

  /** Stops watching for changes. Closing the node or client does that too. */
  async close (): Promise<void> {
    this.#endWith(new ClosedError('near cache'))
    await this.#batches.return()
  }

  #keep (key: string, record: CachedRecord): CachedRecord {
    setNewest(this.#cached, key, record, this.#options.maxRecords)
    return record
  }

  async #watch (): Promise<void> {
    for await (const batch of this.#batches) {
      if (batch.resets.length > 0) this.#cached.clear()
      for (const { key } of batch.changes) this.#cached.delete(key)
      for (const [shard, cursor] of batch.shardCursors) this.#cursors.set(shard, cursor)
      await batch.commit()
    }
  }

  #endWith (error: unknown): void {
    this.#end ??= { error }
    this.#cached.clear()
  }
}
