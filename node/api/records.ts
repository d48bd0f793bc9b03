/** The writes and reads of the public API. Each is a call on the node's own cache. */
import { chunksOf } from '../../engine/base/collections.js'
import * as v from '../../engine/checks/schema.js'
import { BadRequestError, LimitError } from '../../engine/errors.js'
import type { Where } from '../../engine/query/query.js'
import type { Topology } from '../../engine/topology/topology.js'
import { readQueryPage, scanPages } from '../../pubsub/client/queries.js'
import type { ReadContext } from '../../pubsub/context.js'
import type { FoundRecord } from '../../pubsub/protocol/codecs.js'
import { positionNow, positionOf, withSameShards,
  type WalkPosition } from '../../pubsub/protocol/splits.js'
import type { Cache } from '../cache/cache.js'
import { IS_RETRIED, type AckOptions } from '../cache/write-arguments.js'
import type { RequestOf, WriteItem } from './schemas.js'
import { errorBodyOf, errorReply, fromJson, okReply, recordTooLarge, ReplySpace, toJson,
  type ApiReply, type ErrorBody } from './wire.js'

export const DONE = okReply('{}')

const DEFAULT_PAGE = 1000
/** `getMany` reads this many keys at a time, and so stops early if the records are too large. */
const KEYS_PER_STEP = 1024
/** The nesting depth of a value in its request: the fields, and a field of a patch. */
const DEPTH_AROUND_VALUES = 2
const SHRINK = 'make the record smaller'

/** The client is told of each failure, so the `flush` of an embedding program must not be. */
const isReported = (): boolean => true

const Position: v.GenericSchema<WalkPosition> = v.strictObject({
  shard: v.count,
  after: v.nullable(v.string()),
  parent: v.exactOptional(v.lazy(() => Position))
})

type PageRequest = RequestOf<'scan'> & { readonly where?: object }

export class RecordCalls {
  constructor (
    private readonly cache: Cache,
    private readonly readers: ReadContext,
    private readonly maxBytes: () => number
  ) {}

  /** @throws the errors of the cache's call, at once or by rejecting */
  writeOne (item: WriteItem, acknowledged?: AckOptions): Promise<void> {
    const { cache } = this
    const { op, key } = item
    const options = optionsOf(item, acknowledged)
    switch (op) {
      case 'put':
      case 'replace':
      case 'patch':
        return cache[op](key, this.#decoded(item.fields), options)
      case 'unset':
        return cache.unset(key, item.names, options)
      case 'delete':
        return cache.delete(key, options)
      case 'increment':
        return cache.increment(key, item.field, item.by, options)
      case 'addToSet':
      case 'removeFromSet':
        return cache[op](key, item.field, item.elements, options)
      case 'raiseTo':
      case 'lowerTo':
        return cache[op](key, item.field, item.value, options)
      case 'applyUpdate':
        return cache.applyUpdate(key, item.field, this.#decoded(item.update), options)
    }
  }

  /** The cache checks the value, whatever its type. */
  #decoded (json: unknown): never {
    return fromJson(json, this.readers.limits.maxValueDepth + DEPTH_AROUND_VALUES) as never
  }

  async write ({ writes, ...acknowledged }: RequestOf<'write'>): Promise<ApiReply> {
    const failures: Failure[] = []
    const fail = (index: number, error: unknown): void =>
      void failures.push({ index, ...errorBodyOf(error) })
    const pending: Array<Promise<void>> = []
    writes.forEach((item, index) => {
      try {
        pending.push(
          this.writeOne(item, acknowledged).catch((error: unknown) => fail(index, error))
        )
      } catch (error) {
        fail(index, error)
      }
    })
    await Promise.all(pending)
    return failures.length === 0 ? DONE : failedWrites(writes, failures, this.maxBytes())
  }

  async get ({ key }: RequestOf<'get'>): Promise<ApiReply> {
    const json = JSON.stringify(toJson(await this.cache.get(key) ?? null))
    const maxBytes = this.maxBytes()
    if (!new ReplySpace(maxBytes).take(json)) throw recordTooLarge(key, maxBytes, SHRINK)
    return okReply(`{"fields":${json}}`)
  }

  async getMany ({ keys }: RequestOf<'getMany'>): Promise<ApiReply> {
    const maxBytes = this.maxBytes()
    const [space, records] = [new ReplySpace(maxBytes), [] as string[]]
    for (const some of chunksOf(keys, KEYS_PER_STEP)) {
      for (const fields of await this.cache.getMany(some)) {
        const json = JSON.stringify(toJson(fields ?? null))
        if (space.take(json)) records.push(json)
        else if (records.length === 0) throw recordTooLarge(keys[0] as string, maxBytes, SHRINK)
        else {
          throw new LimitError(
            `only the first ${records.length} of these ${keys.length} records fit into a ` +
              `message of ${maxBytes} bytes. Ask for fewer at a time`
          )
        }
      }
    }
    return okReply(`{"records":[${records.join()}]}`)
  }

  /** A page of a scan or query. Its `next` is a shard and a key, so any node can continue. */
  page (request: PageRequest): Promise<ApiReply> {
    return withSameShards(this.readers.router, () => this.#page(request))
  }

  async #page ({ where, limit = DEFAULT_PAGE, after }: PageRequest): Promise<ApiReply> {
    const { readers, readers: { router: { topology } } } = this
    const start = typeof after === 'string' ? parsePosition(after, topology) : undefined
    const found = where === undefined
      ? undefined
      : await readQueryPage(readers, where as Where, { limit, after: start ?? null })
    const most = Math.min(limit + 1, readers.limits.maxScanPage)
    const maxBytes = this.maxBytes()
    const [space, records] = [new ReplySpace(maxBytes), [] as string[]]
    const replyUpTo = (next: WalkPosition | null): ApiReply =>
      okReply(`{"records":[${records.join()}],"next":${JSON.stringify(next && textOf(next))}}`)
    // The position holds keys, which may be long.
    const reserved = 'x'.repeat(2 * readers.limits.maxKeyBytes + (after?.length ?? 0))
    space.take(reserved)
    let last: FoundRecord | undefined
    for await (const page of found ? [found.records] : scanPages(readers, {}, start, most)) {
      for (const record of page) {
        const { key, fields, version } = record
        const json = JSON.stringify({ key, fields: toJson(fields), version })
        if (records.length < limit && space.take(json)) {
          records.push(json)
          last = record
          continue
        }
        if (last === undefined) throw recordTooLarge(key, maxBytes, SHRINK)
        const shard = topology.shardOf(last.key)
        const within = start && positionOf(shard, positionNow(start, topology), topology)
        return replyUpTo({ ...within, shard, after: last.key })
      }
    }
    return replyUpTo(found?.next ?? null)
  }
}

const OPTIONS = ['at', 'ttlMs', 'id', 'position', 'ifForgotten', 'generation', 'ack', 'timeoutMs']

function optionsOf (item: Readonly<Record<string, unknown>>, acknowledged?: AckOptions): object {
  const options: Record<string | symbol, unknown> = { [IS_RETRIED]: isReported, ...acknowledged }
  for (const name in item) if (OPTIONS.includes(name)) options[name] = item[name]
  return options
}

interface Failure extends ErrorBody {
  readonly index: number
}

function failedWrites (
  writes: readonly WriteItem[],
  unordered: readonly Failure[],
  maxBytes: number
): ApiReply {
  const failures = unordered.toSorted((a, b) => a.index - b.index)
  const [first] = failures as [Failure]
  const unchanged = new Set(failures.filter(it => it.changed === 'no').map(it => it.index))
  const countsTwice = writes.some((item, index) =>
    item.op === 'increment' && (item.id ?? item.position) === undefined && !unchanged.has(index)
  )
  const error: ErrorBody = {
    code: 'WRITES_FAILED',
    message: `${failures.length} of ${writes.length} writes failed, and the others succeeded. ` +
      `The first is number ${first.index}, with ${first.code}: ${first.message}`,
    changed: unchanged.size === writes.length ? 'no' : 'maybe',
    retryable: !countsTwice && failures.every(({ retryable }) => retryable)
  }
  // A partial list would pass the unlisted writes off as successful.
  const terse = failures.map(failure => ({ ...failure, message: '' }))
  return [failures, terse].values().map(listed => ({ ...error, failures: listed }))
    .map(it => errorReply(it)).find(({ body }) => body.length <= maxBytes) ?? errorReply(error)
}

function textOf (position: WalkPosition): string {
  return Buffer.from(JSON.stringify(position)).toString('base64url')
}

/** @throws BadRequestError */
function parsePosition (text: string, topology: Topology): WalkPosition {
  const isKnown = (at: WalkPosition | undefined): boolean =>
    at === undefined || (topology.knows(at.shard) && isKnown(at.parent))
  try {
    const position = v.parse(Position, JSON.parse(Buffer.from(text, 'base64url').toString()))
    if (isKnown(position)) return position
  } catch {
    // The message below covers all causes.
  }
  throw new BadRequestError('after must be the `next` of an earlier page of this cache')
}
