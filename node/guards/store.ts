/**
 * Wraps a user-supplied store. Its exceptions become StoreErrors with a cause, and its results are
 * validated as they are read. No other code has to defend against a faulty store.
 */
import { messageOf } from '../../engine/base/thrown.js'
import { isBytes } from '../../engine/checks/arguments.js'
import { isCount } from '../../engine/checks/decoded-values.js'
import * as v from '../../engine/checks/schema.js'
import { StoreError } from '../../engine/errors.js'
import { coldReadsBy, type ColdReads, type Store, type StoreBatch,
  type StoredShard } from '../../storage/store.js'
import { assertHasMethods, closeQuietly, describeRejected, discard, hasCode, isPromise,
  mayReachCaller } from './checks.js'

/* The cold reads of a user-supplied store. */

const Blobs = v.object({ bytes: v.bytes, places: v.instance(Uint32Array) })
const Damage = v.array(v.object({ shard: v.count, blobs: v.count }))

const ANSWERS = {
  bytes: v.count,
  rows: v.nullable(v.union([
    v.object({ kind: v.picklist(['snapshots', 'deltas']), blobs: Blobs }),
    v.object({ kind: v.literal('cursors'), shards: v.array(v.count) }),
    v.object({ kind: v.literal('damaged') })
  ])),
  tail: v.optional(
    v.object({ snapshot: v.nullable(v.bytes), onlyBlock: v.optional(v.bytes), deltas: Blobs })
  ),
  cursors: v.optional(v.object({
    cursors: v.array(v.object({ shard: v.count, consumerGroup: v.string(), cursor: v.bytes })),
    damaged: Damage,
    shards: v.pipe(v.count, v.minValue(1))
  })),
  mend: Damage,
  hotSet: v.optional(v.bytes),
  saveHotSet: v.unknown()
} satisfies Record<keyof ColdReads, unknown>

/**
 * @param awaited converts each failure to an error with a code
 * @throws TypeError if a method is missing
 */
function guardedColdReads (
  inner: ColdReads,
  awaited: (method: string, call: () => Promise<unknown>) => Promise<unknown>
): ColdReads {
  assertHasMethods(inner, Object.keys(ANSWERS), 'Store.cold must implement ColdReads')
  return coldReadsBy((method, argument, filter) =>
    awaited(`cold.${method}`, async () => {
      const given = await inner[method](argument as never, filter)
      const answer = v.safeParse(ANSWERS[method], given)
      if (answer.success) return answer.output
      throw new TypeError(`it returned ${describeRejected(given)}: ${answer.issues[0].message}`)
    })
  )
}

const METHODS = ['getMeta', 'setMeta', 'shards', 'readBlock', 'commit', 'close'] as const

/**
 * @throws StoreError, or the program's own error if it has a code; TypeError if the result is not a
 *   Store
 */
export function openGuardedStore (open: (cache: string) => Store, cache: string): Store {
  const store = guardedCall(cache, 'openStore', () => open(cache))
  try {
    return guardedCall(cache, 'openStore', () => {
      assertHasMethods(store, METHODS, 'openStore must return a Store')
      return new GuardedStore(store, cache)
    })
  } catch (error) {
    void closeQuietly(store)
    throw error
  }
}

class GuardedStore implements Store {
  readonly cold: ColdReads | undefined
  readonly readBlockSync: Store['readBlockSync']
  readonly #inner: Store
  readonly #cache: string

  constructor (inner: Store, cache: string) {
    this.#inner = inner
    this.#cache = cache
    this.cold = inner.cold &&
      guardedColdReads(inner.cold, (method, call) => this.#awaited(method, call))
    this.readBlockSync = inner.readBlockSync && ((shard, index) =>
      this.#checkedBlock(
        'readBlockSync',
        guardedCall(cache, 'readBlockSync', () => inner.readBlockSync?.(shard, index))
      ))
  }

  getMeta (name: string): string | undefined {
    const value: unknown = guardedCall(this.#cache, 'getMeta', () => this.#inner.getMeta(name))
    if (value === undefined || typeof value === 'string') return value
    throw new TypeError(
      `getMeta of the store of cache ${this.#cache} must return a string, or undefined if ` +
        `there is none, got ${describeRejected(value)}`
    )
  }

  setMeta (name: string, value: string): void {
    const given: unknown = guardedCall(
      this.#cache,
      'setMeta',
      () => this.#inner.setMeta(name, value)
    )
    if (!isPromise(given)) return
    discard(given)
    throw new TypeError(
      `setMeta of the store of cache ${this.#cache} must write synchronously, but it ` +
        'returned a promise'
    )
  }

  *shards (): Iterable<StoredShard | null> {
    const what = `shards of the store of cache ${this.#cache}`
    const read = <T>(call: () => T): T => guardedCall(this.#cache, 'shards', call)
    const given: unknown = read(() => this.#inner.shards())
    let isYielding = false
    let rows: Iterator<unknown> | undefined
    try {
      const iterator = rows = read(() => iteratorOf(given, what))
      for (;;) {
        const row = read(() => nextStoredShard(iterator, what))
        if (row === undefined) return
        isYielding = true
        yield row
        isYielding = false
      }
    } catch (error) {
      discard(given)
      throw error
    } finally {
      // The reader stopped early, so close the inner iterator.
      if (isYielding) discard(read((): unknown => rows?.return?.()))
    }
  }

  async readBlock (shard: number, index: number): Promise<Uint8Array | undefined> {
    const block = await this.#awaited('readBlock', () => this.#inner.readBlock(shard, index))
    return this.#checkedBlock('readBlock', block)
  }

  #checkedBlock (method: string, block: unknown): Uint8Array | undefined {
    if (block === undefined || isBytes(block)) return block
    throw new TypeError(
      `${method} of the store of cache ${this.#cache} must return a Uint8Array, or undefined ` +
        `if there is none, got ${describeRejected(block)}`
    )
  }

  async commit (batch: StoreBatch): Promise<void> {
    await this.#awaited('commit', () => this.#inner.commit(batch))
  }

  readonly erase = async (): Promise<void> => {
    await this.#awaited('erase', async () => await this.#inner.erase?.())
  }

  async close (): Promise<void> {
    await this.#awaited('close', () => this.#inner.close())
  }

  async #awaited (method: string, call: () => Promise<unknown>): Promise<unknown> {
    try {
      return await call()
    } catch (cause) {
      throw withCode(this.#cache, method, cause)
    }
  }
}

function guardedCall<T> (cache: string, method: string, call: () => T): T {
  try {
    return call()
  } catch (cause) {
    throw withCode(cache, method, cause)
  }
}

/**
 * The calls that are made while a node opens. If any other call fails, something may have been
 * stored.
 */
const OPENING: ReadonlySet<string> = new Set(['openStore', 'getMeta', 'setMeta', 'shards'])

function withCode (cache: string, method: string, cause: unknown): unknown {
  // No call of the program is behind a commit or close, so there a TypeError is wrapped like any
  // other failure.
  if (hasCode(cause) || (OPENING.has(method) && mayReachCaller(cause))) return cause
  return new StoreError(
    `the store of cache ${cache} failed (${method}): ${messageOf(cause)}`,
    cause,
    // A store that knows what has changed can throw an error with a code instead.
    OPENING.has(method) ? { changed: 'no', retryable: false } : {}
  )
}

/** @throws TypeError if the result of `shards` is not iterable */
function iteratorOf (given: unknown, what: string): Iterator<unknown> {
  const isIterable = typeof (given as Partial<Iterable<unknown>> | null | undefined)
    ?.[Symbol.iterator] === 'function'
  if (!isIterable) {
    throw new TypeError(`${what} must return an iterable, got ${describeRejected(given)}`)
  }
  const rows: unknown = (given as Iterable<unknown>)[Symbol.iterator]()
  assertHasMethods(
    rows,
    ['next'],
    `${what} must return an iterable whose iterator has a next method`
  )
  return rows as Iterator<unknown>
}

/**
 * @returns undefined at the end
 * @throws TypeError if the iterator yields an invalid stored shard
 */
function nextStoredShard (rows: Iterator<unknown>, what: string): StoredShard | null | undefined {
  const given: unknown = rows.next()
  try {
    const { done, value } = given as { readonly done?: unknown, readonly value?: unknown }
    if (done === true) return undefined
    if (isPromise(given) || isPromise(value)) {
      throw new TypeError(`${what} must yield each shard synchronously, but it yielded a promise`)
    }
    return value === null ? null : checkedStoredShard(value, what)
  } catch (error) {
    discard(given)
    throw error
  }
}

/**
 * Copies a stored shard and reads each property only once, because it may be a getter.
 * @throws TypeError naming the invalid property
 */
function checkedStoredShard (given: unknown, what: string): StoredShard {
  const { shard, snapshot, ...lists } = (given ?? {}) as Partial<StoredShard>
  const row = {
    shard,
    snapshot,
    damaged: lists.damaged,
    blocks: listOf(lists.blocks),
    deltas: listOf(lists.deltas),
    cursors: listOf(lists.cursors)
  }
  const parts: Array<[name: keyof StoredShard, isRight: boolean, must: string]> = [
    ['shard', Number.isSafeInteger(shard), 'a whole number'],
    ['snapshot', snapshot === null || isBytes(snapshot), 'a Uint8Array or null'],
    ['blocks', row.blocks?.every(isBytes) === true, 'an array of Uint8Arrays'],
    ['deltas', row.deltas?.every(isBytes) === true, 'an array of Uint8Arrays'],
    ['cursors', row.cursors?.every(isCursor) === true, 'an array of { consumerGroup, cursor }'],
    ['damaged', isCount(row.damaged), 'a whole number from 0 up']
  ]
  for (const [name, isValid, must] of parts) {
    if (isValid) continue
    const value: unknown = name === 'shard' || name === 'snapshot' ? row[name] : lists[name]
    throw new TypeError(
      `${what} yielded a shard whose ${name} is ${describeRejected(value)}; it must be ${must}`
    )
  }
  return row as StoredShard
}

/** A hole in a sparse array becomes undefined, which validation then rejects. */
function listOf (given: unknown): unknown[] | undefined {
  return Array.isArray(given) ? Array.from(given as unknown[]) : undefined
}

function isCursor (value: unknown): boolean {
  const { consumerGroup, cursor } = (value ?? {}) as { consumerGroup?: unknown, cursor?: unknown }
  return typeof consumerGroup === 'string' && isBytes(cursor)
}
