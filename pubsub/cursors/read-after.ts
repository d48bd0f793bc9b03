/**
 * Reads that are at least as new as a cursor, at any replica (SPEC C32). A process reads its own
 * writes without a cursor. A cursor extends that guarantee to other processes, and beyond the
 * failure of a replica.
 */
import { groupedBy } from '../../engine/base/grouped.js'
import { chunksOf } from '../../engine/base/pieces.js'
import type { Fields } from '../../engine/base/values.js'
import type { Call, CallOptions } from '../../engine/calls/call.js'
import { forEachConcurrently } from '../../engine/calls/lanes.js'
import { TimeoutError } from '../../engine/errors.js'
import { runInSlices } from '../../engine/steps.js'
import type { Replicator } from '../../replication/replicator.js'
import type { ReadContext } from '../context.js'
import { joinByNumber, joinTexts, textOfCursors, type ShardCursor } from './cursor-text.js'
import { HERE, replicaForKey } from '../requests/ask/place-to-read.js'
import { WITH_FALLBACK, isRetryable } from '../requests/ask/request-client.js'
import { withSameShards } from '../requests/across-splits.js'
import { decodeRows } from '../requests/record-bytes.js'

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
  if (router.isUndiscovered) await requests.heard(router, call)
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
  if (router.isUndiscovered) await requests.heard(router, call)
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
  if (router.isUndiscovered) await requests.heard(router, call)
  const { cache, topology, topology: { shape } } = router
  const replica = replicaToRead?.(key) ?? router.replicas(topology.groupOf(topology.shardOf(key)))[0]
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
