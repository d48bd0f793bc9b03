/**
 * Reads by key, from a node or a client: single and batched gets, reads that are as new as a
 * cursor, documents, and field versions. A get prefers the replica that took this process's last
 * write to the key, so that a process reads its own writes.
 */
import type { Call, CallOptions } from '../../engine/async/call.js'
import { forEachConcurrently } from '../../engine/async/concurrency.js'
import { chunksOf, groupedBy, listOf } from '../../engine/base/collections.js'
import { checkKey, type Fields, type Value } from '../../engine/base/values.js'
import { describe } from '../../engine/checks/arguments.js'
import { EnvelopeError, LimitError, TimeoutError } from '../../engine/errors.js'
import type { FieldKind } from '../../engine/fields/registry.js'
import type { Limits } from '../../engine/limits.js'
import type { Entry } from '../../engine/record/entry.js'
import { fieldsOf, kindIn } from '../../engine/record/reading.js'
import { admit, entriesOf, fieldsWithStates, NO_SINKS,
  type Index } from '../../engine/record/record.js'
import { runInSlices } from '../../engine/time-slices.js'
import { isInSync, isReadHere, type Phase } from '../../replication/membership/phases.js'
import type { Router } from '../../replication/membership/router.js'
import type { Replicator } from '../../replication/replicator.js'
import type { ReadContext } from '../context.js'
import { joinByNumber, joinTexts, textOfCursors, type ShardCursor } from '../cursors.js'
import { decodeRows } from '../protocol/codecs.js'
import { decodeSentEntries, type ReadReply, type RequestBody } from '../protocol/requests.js'
import { withSameShards } from '../protocol/splits.js'
import { isRetryable, WITH_FALLBACK } from './request-client.js'

/** The replica of this node. */
export const HERE = Symbol('here')

/**
 * Returns HERE to read locally, the name of the replica that has this process's last write to the
 * key, or undefined if any replica will do.
 */
export function replicaForKey (
  { router, replicaToRead }: ReadContext,
  local: Replicator | undefined,
  key: string,
  group: number
): typeof HERE | string | undefined {
  const last = replicaToRead?.(key)
  return local !== undefined && isReadLocally(local.held.phase(group), group, router, last)
    ? HERE
    : last
}

/**
 * Whether to read this node's replica. If it has this process's last write to the key, it is read
 * even while its placement group is moving away.
 * @param last the replica that has that write, or undefined if any replica will do
 */
function isReadLocally (
  phase: Phase | undefined,
  group: number,
  router: Router,
  last: string | undefined
): boolean {
  if (last !== undefined && last === router.here) return isInSync(phase)
  return isReadHere(phase) && (last === undefined || !router.replicas(group).includes(last))
}

/*
 * Concurrent gets share a request, because a request costs far more than a key. If the shared
 * request fails, each get is sent separately, with the usual retries and errors.
 */

export interface WantedRecord {
  readonly key: string
  readonly group: number
  /** The replica to ask first, if it matters. */
  readonly first: string | undefined
}

interface WaitingGet extends WantedRecord {
  readonly resolve: (fields: Fields | undefined | Promise<Fields | undefined>) => void
}

/** @throws the errors of RequestClient.askReplica */
export async function getAlone (
  { router, requests, limits }: ReadContext,
  { key, group, first }: WantedRecord,
  call: Call,
  part?: RequestBody<'get'>['part']
): Promise<Fields | undefined> {
  const request = { cache: router.cache, keys: [key], ...part && { part } }
  const rows = await requests.askReplica(router, group, 'get', request, call, first)
  return decodeRows(rows, 1, limits)[0]
}

export class GetBatches {
  #waiting: WaitingGet[] = []

  constructor (private readonly context: ReadContext) {}

  /** Uses the default timeout, and rejects with the errors of `getAlone`. */
  get ({ key, group, first }: WantedRecord): Promise<Fields | undefined> {
    return new Promise(resolve => {
      if (this.#waiting.push({ key, group, first, resolve }) > 1) return
      // A microtask, not a timer: writes that are called later must not be sent before these gets.
      void Promise.resolve().then(() => this.#sendAll())
    })
  }

  #sendAll (): void {
    const { router, requests, limits } = this.context
    const call = requests.begin({})
    const byReplica = groupedBy(this.#waiting.splice(0), ({ group, first }) => {
      const replicas = router.replicas(group)
      return first !== undefined && replicas.includes(first) ? first : replicas[0]
    })
    for (const [replica, gets] of byReplica) {
      for (const some of chunksOf(gets, limits.maxKeysPerGet)) void this.#send(replica, some, call)
    }
  }

  /** Never rejects. */
  async #send (
    replica: string | undefined,
    gets: readonly WaitingGet[],
    call: Call
  ): Promise<void> {
    const { router, requests, limits } = this.context
    let left = gets
    if (replica !== undefined && gets.length > 1) {
      const request = { cache: router.cache, keys: gets.map(({ key }) => key) }
      const nodes = Math.min(...gets.map(({ group }) => router.replicas(group).length))
      const found = await requests.ask(replica, 'get', request, call, { nodes })
        .then(rows => decodeRows(rows, gets.length, limits)).catch(() => [])
      found.forEach((fields, i) => gets[i]?.resolve(fields))
      left = gets.slice(found.length)
    }
    for (const get of left) get.resolve(getAlone(this.context, get, call))
  }
}

/*
 * `getMany` reads many records with few requests. The keys are grouped by node and requested in
 * chunks. If large records fill a reply early, the rest is requested again. The keys of a node that
 * does not answer are regrouped by their next replicas. If a node no longer holds all keys of a
 * chunk, that chunk takes one request per placement group.
 */

interface WantedKey {
  readonly key: string
  /** The position of its record in the result. */
  readonly index: number
  readonly group: number
  readonly replica: string | undefined
}
/** Keys that are requested together, and the replica to ask first. */
interface Chunk {
  readonly replica: string | undefined
  readonly asked: readonly WantedKey[]
}
/** One element for each distinct key. It is undefined if there is no record. */
type Found = Array<Fields | undefined>

/**
 * @param local the replica on this node, if the node runs the cache
 * @param keys keys that have passed checkKeys
 * @param options the timeout applies to the whole call
 * @returns the record of each key, or undefined if it has none, in the order of the keys
 * @throws UnavailableError or TimeoutError if no replica of a key answers
 */
export async function getMany (
  readers: ReadContext,
  local: Replicator | undefined,
  keys: readonly string[],
  options: CallOptions = {}
): Promise<Array<Fields | undefined>> {
  const found: Found = []
  const distinct = [...new Set(keys)]
  const call = readers.requests.begin(options)
  if (readers.router.isUndiscovered) await readers.requests.untilDiscovered(readers.router, call)
  const { limits, requests } = readers
  const elsewhere: WantedKey[] = []
  // Even a call without keys takes a time slice, so that a loop of such calls yields.
  const asked = keys.length === 0 ? [[]] : chunksOf(distinct, limits.maxKeysPerGet)
  for (const some of asked) {
    const readHere = (): WantedKey[] => readLocalKeys(readers, local, some, found)
    elsewhere.push(...await requests.inTurn('getMany on this node', call, readHere))
  }
  const chunks = chunksByReplica(readers, elsewhere)
  let workers = Math.min(limits.maxGetsInFlight, chunks.length)
  // Parallel requests share one byte limit, because heartbeats queue behind all replies in flight.
  const share = (): number => Math.ceil(limits.maxPollReplyBytes / workers)
  let next = 0
  const worker = async (): Promise<void> => {
    for (let chunk = chunks[next++]; chunk !== undefined; chunk = chunks[next++]) {
      await fetchChunk(readers, chunk, found, call, share)
    }
    workers--
  }
  await Promise.all(Array.from({ length: workers }, worker))
  if (distinct.length === keys.length) return found
  const byKey = new Map(distinct.map((key, i) => [key, found[i]]))
  return keys.map(key => byKey.get(key))
}

/** @throws TypeError, ValueError, LimitError */
export function checkKeys (keys: unknown, limits: Limits): readonly string[] {
  if (!Array.isArray(keys)) throw new TypeError(`keys must be an array, got ${describe(keys)}`)
  if (keys.length > limits.maxKeysPerRead) {
    throw new LimitError(
      `${keys.length} keys in one read, at most ${limits.maxKeysPerRead} are allowed`
    )
  }
  return listOf(keys.length, i => checkKey(keys[i], limits)) // also visits holes
}

/** Reads the keys that this node can answer at once, and returns those that need a request. */
function readLocalKeys (
  readers: ReadContext,
  local: Replicator | undefined,
  keys: readonly string[],
  found: Found
): WantedKey[] {
  const { router } = readers
  const { topology } = router
  const elsewhere: WantedKey[] = []
  for (const key of keys) {
    const shard = topology.shardOf(key)
    const group = topology.groupOf(shard)
    const place = replicaForKey(readers, local, key, group)
    if (place === HERE && local?.shards.mustWait(shard) !== true) {
      if (local !== undefined) local.keysRead++
      found.push(local?.shards.record(shard, key))
      continue
    }
    const replicas = router.replicas(group)
    const first = place === HERE ? router.here : place
    const replica = first !== undefined && replicas.includes(first) ? first : replicas[0]
    elsewhere.push({ key, index: found.push(undefined) - 1, group, replica })
  }
  return elsewhere
}

function chunksByReplica (
  { limits }: ReadContext,
  asked: readonly WantedKey[]
): Chunk[] {
  const byReplica = groupedBy(asked, ({ replica }) => replica)
  return [...byReplica].flatMap(([replica, all]) =>
    chunksOf(all, limits.maxKeysPerGet).map(some => ({ replica, asked: some }))
  )
}

async function fetchChunk (
  readers: ReadContext,
  { replica, asked }: Chunk,
  found: Found,
  call: Call,
  share: () => number
): Promise<void> {
  const { router, requests, limits } = readers
  const request = (keys: string[]) => ({ cache: router.cache, keys, maxBytes: share() })
  const answers = (node: string): boolean => !requests.silentIn(call).includes(node)
  if (replica !== undefined && answers(replica)) {
    try {
      await takeAll(
        asked,
        found,
        keys => requests.ask(replica, 'get', request(keys), call, WITH_FALLBACK),
        limits
      )
      return
    } catch (error) {
      if (!isRetryable(error)) throw error
    }
  }
  if (replica !== undefined && !answers(replica)) {
    const moved = asked.map(one => ({ ...one, replica: router.replicas(one.group).find(answers) }))
    for (const chunk of chunksByReplica(readers, moved)) {
      await fetchChunk(readers, chunk, found, call, share)
    }
    return
  }
  // That replica is still asked first: it has this process's last writes, even if it refused
  // another record.
  for (const [group, some] of groupedBy(asked, one => one.group)) {
    await takeAll(
      some,
      found,
      keys => requests.askReplica(router, group, 'get', request(keys), call, replica),
      limits
    )
  }
}

async function takeAll (
  asked: readonly WantedKey[],
  found: Found,
  ask: (keys: string[]) => Promise<ReadReply<'get'>>,
  limits: Limits
): Promise<void> {
  for (let left = asked; left.length > 0;) {
    const records = decodeRows(await ask(left.map(({ key }) => key)), left.length, limits)
    records.forEach((fields, i) => found[(left[i] as WantedKey).index] = fields)
    left = left.slice(records.length)
  }
}

/*
 * Reads that are at least as new as a cursor, at any replica (SPEC C32). A process reads its own
 * writes without a cursor. A cursor extends that guarantee to other processes, and beyond the
 * failure of a replica.
 */

/**
 * Returns a cursor that covers this process's writes to the keys. It asks the replica at which the
 * process would read each key (`replicaForKey`). Another replica is asked if that one is gone, but
 * not if it merely times out, because it may be the only one with the write.
 * @throws the errors of RequestClient.askReplica
 */
export async function cursorOfKeys (
  context: ReadContext,
  local: Replicator | undefined,
  keys: readonly string[],
  options: CallOptions
): Promise<string> {
  const { router, requests } = context
  const call = requests.begin(options)
  if (router.isUndiscovered) await requests.untilDiscovered(router, call)
  return await withSameShards(router, () => endsOfKeys(context, local, keys, call))
}

async function endsOfKeys (
  context: ReadContext,
  local: Replicator | undefined,
  keys: readonly string[],
  call: Call
): Promise<string> {
  const { router, requests, limits } = context
  const { cache, topology, topology: { shape } } = router
  const places = keys.map(key => {
    const shard = topology.shardOf(key)
    const group = topology.groupOf(shard)
    const place = replicaForKey(context, local, key, group)
    return { shard, group, first: place === HERE ? router.here : place }
  })
  const chunks = [...groupedBy(places, ({ group, first }) => `${group} ${first}`).values()]
    .flatMap(alike => chunksOf(alike, limits.maxKeysPerGet))
  const cursors: ShardCursor[] = []
  await forEachConcurrently(chunks, limits.maxGetsInFlight, async some => {
    const { group, first } = some[0] as typeof places[number]
    const request = { cache, shape, shards: [...new Set(some.map(({ shard }) => shard))] }
    const ofAny = () => requests.askReplica(router, group, 'ends', request, call)
    const ofFirst = (node: string) =>
      requests.ask(node, 'ends', request, call).catch((error: unknown) => {
        if (!isRetryable(error) || error instanceof TimeoutError) throw error
        return ofAny()
      })
    cursors.push(...await (first === undefined ? ofAny() : ofFirst(first)))
  })
  return textOfCursors({ cache, topology }, cursors)
}

/** @throws CursorError, and the errors of RequestClient.askReplica */
export async function getAfter (
  context: ReadContext,
  texts: readonly string[],
  keys: readonly string[],
  options: CallOptions
): Promise<Array<Fields | undefined>> {
  const { router, requests, limits } = context
  const call = requests.begin(options)
  if (router.isUndiscovered) await requests.untilDiscovered(router, call)
  const { cache, topology } = router
  const home = { cache, topology }
  const shards = new Set(keys.map(key => topology.shardOf(key)))
  // The cursors may come from several writers, so a child shard's cursor cannot replace its
  // parent's.
  const cursors = await runInSlices(joinByNumber(texts, home, limits, shards), context) ?? new Map()
  const found = new Map<string, Fields | undefined>()
  const byGroup = groupedBy(new Set(keys), key => topology.groupOf(topology.shardOf(key)))
  const chunks = [...byGroup.values()].flatMap(all => chunksOf(all, limits.maxKeysPerGet))
  await forEachConcurrently(chunks, limits.maxGetsInFlight, async some => {
    for (let left = some; left.length > 0;) {
      const records = await firstRecords(context, cursors, left, call)
      for (const [i, fields] of records.entries()) found.set(left[i] as string, fields)
      left = left.slice(records.length)
    }
  })
  return keys.map(key => found.get(key))
}

/**
 * @param keys keys of one placement group
 * @returns the records of as many of the first keys as fit into one reply
 */
async function firstRecords (
  { router, requests, limits, replicaToRead }: ReadContext,
  byShard: ReadonlyMap<number, Uint8Array>,
  keys: string[],
  call: Call
): Promise<Array<Fields | undefined>> {
  const { cache, topology } = router
  const shards = [...new Set(keys.map(key => topology.shardOf(key)))]
  // The replica has to have seen the cursors of parents too.
  const named = new Set(shards.flatMap(shard => [shard, ...topology.ancestorsOf(shard)]))
  const cursors = [...named].filter(shard => byShard.has(shard))
    .map((shard): [number, Uint8Array] => [shard, byShard.get(shard) as Uint8Array])
  const request = { cache, shape: topology.shape, keys, cursors }
  const [group, first] = [topology.groupOf(shards[0] as number), replicaToRead?.(keys[0] as string)]
  const rows = await requests.askReplica(router, group, 'getAfter', request, call, first)
  return decodeRows(rows, keys.length, limits)
}

/**
 * A get that reports whether its record is as new as a cursor. It does not wait for a replica to
 * catch up, because the cursor may cover a write that was lost.
 * @throws the errors of RequestClient.askReplica
 */
export async function getIfAfter (
  context: ReadContext,
  text: string | undefined,
  key: string,
  options: CallOptions
): Promise<{ readonly fields: Fields | undefined, readonly isAfter: boolean }> {
  const { router, requests, limits, replicaToRead } = context
  const call = requests.begin(options)
  if (router.isUndiscovered) await requests.untilDiscovered(router, call)
  const { cache, topology, topology: { shape } } = router
  const replica = replicaToRead?.(key) ??
    router.replicas(topology.groupOf(topology.shardOf(key)))[0]
  if (text !== undefined && replica !== undefined) {
    const home = { cache, topology }
    const cursors = [...await runInSlices(joinTexts([text], home, limits), context) ?? []]
    try {
      const request = { cache, shape, keys: [key], cursors }
      const rows = await requests.ask(replica, 'getAfter', request, call, WITH_FALLBACK)
      return { fields: decodeRows(rows, 1, limits)[0], isAfter: true }
    } catch (error) {
      if (!isRetryable(error)) throw error
    }
  }
  const [fields] = await firstRecords(context, new Map(), [key], call)
  return { fields, isAfter: false }
}

/* Follows a document. Each read fetches only the updates that earlier reads have not returned. */

export interface DocumentUpdates {
  readonly updates: readonly Uint8Array[]
  /** The stored size of the whole document. */
  readonly bytes: number
  /**
   * Whether the replica lacks updates from an earlier read, because it is behind or they were lost.
   */
  readonly lacksEarlier: boolean
}

export class DocumentReader {
  /** Undefined until a read has found the document, or this process has begun to create it. */
  generation: number | undefined
  #known: ReadReply<'document'>['known'] = []
  #deletedAt = 0

  constructor (
    private readonly context: ReadContext,
    private readonly local: Replicator | undefined,
    readonly key: string,
    readonly field: string
  ) {}

  /**
   * @throws DocumentDeletedError, KindError or a RemoteError with their codes; the errors of a get
   */
  async read (options: CallOptions): Promise<DocumentUpdates> {
    const { context, context: { router, requests }, key, field } = this
    const call = requests.begin(options)
    if (router.isUndiscovered) await requests.untilDiscovered(router, call)
    const group = router.topology.groupOfKey(key)
    const place = replicaForKey(context, this.local, key, group)
    const { generation, deletedAt, updates, bytes, known } = await requests.askReplica(
      router,
      group,
      'document',
      { cache: router.cache, key, field, generation: this.generation ?? null, known: this.#known },
      call,
      place === HERE ? router.here : place
    )
    const lasts = new Map(known.map(([epoch, origin, last]) => [`${epoch} ${origin}`, last]))
    const lacksEarlier = this.#known.some(([epoch, origin, last]) =>
      (lasts.get(`${epoch} ${origin}`) ?? 0) < last
    )
    this.#known = known
    this.#deletedAt = deletedAt
    if (generation !== null) this.generation = Math.min(generation, this.generation ?? Infinity)
    return { updates, bytes, lacksEarlier }
  }

  /** Makes the next read fetch the whole document. */
  rewind (): void {
    this.#known = []
  }

  /** The generation for an update. If the last read found no document, one begins at `now`. */
  generationToWrite (now: number): number {
    return this.generation ??= Math.max(now, this.#deletedAt)
  }
}

/*
 * The fields of a record, each with the version that decides conflicts (SPEC I8). This explains why
 * a write had no effect. It uses the same request as an import.
 */

/** Times are microseconds since 1970. */
export interface FieldVersion {
  readonly value: Value
  readonly kind: FieldKind
  /**
   * For a register, its event time or write time. For other kinds, the time of the latest change.
   */
  readonly version: number
  /** When the field expires. Set for a register that was written with `ttlMs`. */
  readonly expires?: number
}

export type FieldVersions = { readonly [field: string]: FieldVersion }

/** @throws UnavailableError or TimeoutError if no replica answers; AbortedError */
export async function readFieldVersions (
  context: ReadContext,
  key: string,
  options: CallOptions
): Promise<FieldVersions | undefined> {
  const head = await readEntries(context, key, options)
  return head && versionsIn(head, context.ports.clock.wallMs() * 1000)
}

/**
 * @returns the first entry of the record, which may be a tombstone
 * @throws the errors of readFieldVersions
 */
export async function readEntries (
  context: ReadContext,
  key: string,
  options: CallOptions
): Promise<Entry | undefined> {
  return (await readHistory(context, key, options)).head
}

/**
 * The entries of a record, and the greatest version among its purged tombstones (0 for none).
 * @throws the errors of readFieldVersions
 */
export async function readHistory (
  { router, requests, limits }: ReadContext,
  key: string,
  options: CallOptions
): Promise<{ readonly head: Entry | undefined, readonly buried: number }> {
  const call = requests.begin(options)
  if (router.isUndiscovered) await requests.untilDiscovered(router, call)
  const { cache, topology } = router
  const asked = { cache, shape: topology.shape, keys: [key] }
  const [found] = await requests.askReplica(
    router,
    topology.groupOfKey(key),
    'standing',
    asked,
    call
  )
  if (found === undefined) {
    throw new EnvelopeError('shape', 'the reply to a request for a record is empty')
  }
  const index: Index = new Map()
  for (const entry of decodeSentEntries(found.entries, limits)) admit(index, entry, NO_SINKS)
  return { head: index.get(key), buried: found.buried }
}

export function versionsIn (head: Entry, now: number): FieldVersions | undefined {
  const fields = fieldsOf(head, now)
  if (fields === undefined) return undefined
  const [registers, claimed] = [new Map<string, Entry>(), new Map<string, number>()]
  for (const entry of entriesOf(head)) {
    for (const name of entry.shape.names.slice(0, entry.shape.set)) registers.set(name, entry)
    for (const name of fieldsWithStates(entry)) {
      claimed.set(name, Math.max(entry.version, claimed.get(name) ?? 0))
    }
  }
  return Object.fromEntries(
    Object.entries(fields).map(([name, value]): [string, FieldVersion] => {
      const kind = kindIn(head, name, now) ?? 'register'
      const entry = kind === 'register' ? registers.get(name) : undefined
      const [version, expires] = [entry?.version ?? claimed.get(name) ?? 0, entry?.extra?.expires]
      return [name, { value, kind, version, ...expires && { expires } }]
    })
  )
}
