/**
 * `getMany` reads many records with few requests. The keys are grouped by node and requested in
 * chunks. If large records fill a reply early, the rest is requested again. The keys of a node that
 * does not answer are regrouped by their next replicas. If a node no longer holds all keys of a
 * chunk, that chunk takes one request per placement group.
 */
import type { Call, CallOptions } from '../../../engine/calls/call.js'
import { LimitError } from '../../../engine/errors.js'
import type { Limits } from '../../../engine/limits.js'
import { groupedBy } from '../../../engine/base/grouped.js'
import { listOf, chunksOf } from '../../../engine/base/pieces.js'
import { describe } from '../../../engine/checks/plain.js'
import { checkKey, type Fields } from '../../../engine/base/values.js'
import type { ReadContext } from '../../context.js'
import { decodeRows } from '../record-bytes.js'
import type { ReadReply } from '../request-protocol.js'
import { HERE, replicaForKey } from './place-to-read.js'
import { WITH_FALLBACK, isRetryable } from './request-client.js'
import type { Replicator } from '../../../replication/replicator.js'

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
  if (readers.router.isUndiscovered) await readers.requests.heard(readers.router, call)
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
    for (const chunk of chunksByReplica(readers, moved)) await fetchChunk(readers, chunk, found, call, share)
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
