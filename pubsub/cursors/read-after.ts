/**
 * Reads that are at least as new as a cursor, at whichever holder (SPEC C32). A process reads its
 * own writes without them. A cursor takes that to other processes, and past the death of a holder.
 */
import { groupedBy } from '../../engine/base/grouped.js'
import { piecesOf } from '../../engine/base/pieces.js'
import type { Fields } from '../../engine/base/values.js'
import type { Call, CallOptions } from '../../engine/calls/call.js'
import { inLanes } from '../../engine/calls/lanes.js'
import { TimeoutError } from '../../engine/errors.js'
import { inTurns } from '../../engine/steps.js'
import type { Replicator } from '../../replication/replicator.js'
import type { ReadContext } from '../context.js'
import { joinByNumber, joinTexts, textOfCursors, type ShardCursor } from './cursor-text.js'
import { HERE, placeToRead } from '../requests/ask/place-to-read.js'
import { BEFORE_OTHERS, mayBeAnswered } from '../requests/ask/request-client.js'
import { withSameShards } from '../requests/across-splits.js'
import { decodeRows } from '../requests/record-bytes.js'

/**
 * It asks the holder at which this process would read a key (place-to-read.ts). Another one stands
 * in where that is gone, and not where it is only silent: it may be the only one with the write.
 * @throws as RequestClient.askHolder
 */
export async function cursorOfKeys (
  context: ReadContext,
  local: Replicator | undefined,
  keys: readonly string[],
  options: CallOptions
): Promise<string> {
  const { router, requests } = context
  const call = requests.begin(options)
  if (router.isUnheard) await requests.heard(router, call)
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
    const place = placeToRead(context, local, key, group)
    return { shard, group, first: place === HERE ? router.here : place }
  })
  const questions = [...groupedBy(places, ({ group, first }) => `${group} ${first}`).values()]
    .flatMap(alike => piecesOf(alike, limits.maxKeysPerGet))
  const cursors: ShardCursor[] = []
  await inLanes(questions, limits.maxGetsInFlight, async some => {
    const { group, first } = some[0] as typeof places[number]
    const request = { cache, shape, shards: [...new Set(some.map(({ shard }) => shard))] }
    const ofAny = () => requests.askHolder(router, group, 'ends', request, call)
    const ofFirst = (node: string) =>
      requests.ask(node, 'ends', request, call).catch((error: unknown) => {
        if (!mayBeAnswered(error) || error instanceof TimeoutError) throw error
        return ofAny()
      })
    cursors.push(...await (first === undefined ? ofAny() : ofFirst(first)))
  })
  return textOfCursors({ cache, topology }, cursors)
}

/** @throws CursorError, and as RequestClient.askHolder */
export async function getAfter (
  context: ReadContext,
  texts: readonly string[],
  keys: readonly string[],
  options: CallOptions
): Promise<Array<Fields | undefined>> {
  const { router, requests, limits } = context
  const call = requests.begin(options)
  if (router.isUnheard) await requests.heard(router, call)
  const { cache, topology } = router
  const home = { cache, topology }
  const shards = new Set(keys.map(key => topology.shardOf(key)))
  // The texts may be of several writers, so the cursor of an heir cannot stand for its parent's.
  const cursors = await inTurns(joinByNumber(texts, home, limits, shards), context) ?? new Map()
  const found = new Map<string, Fields | undefined>()
  const byGroup = groupedBy(new Set(keys), key => topology.groupOf(topology.shardOf(key)))
  const pieces = [...byGroup.values()].flatMap(all => piecesOf(all, limits.maxKeysPerGet))
  await inLanes(pieces, limits.maxGetsInFlight, async some => {
    for (let left = some; left.length > 0;) {
      const records = await firstRecords(context, cursors, left, call)
      for (const [i, fields] of records.entries()) found.set(left[i] as string, fields)
      left = left.slice(records.length)
    }
  })
  return keys.map(key => found.get(key))
}

/** @param keys of one placement group. @returns as many as fit into a reply */
async function firstRecords (
  { router, requests, limits, holderToRead }: ReadContext,
  byShard: ReadonlyMap<number, Uint8Array>,
  keys: string[],
  call: Call
): Promise<Array<Fields | undefined>> {
  const { cache, topology } = router
  const shards = [...new Set(keys.map(key => topology.shardOf(key)))]
  // The holder has to have seen the cursors of parents too.
  const named = new Set(shards.flatMap(shard => [shard, ...topology.ancestorsOf(shard)]))
  const cursors = [...named].filter(shard => byShard.has(shard))
    .map((shard): [number, Uint8Array] => [shard, byShard.get(shard) as Uint8Array])
  const request = { cache, shape: topology.shape, keys, cursors }
  const [group, first] = [topology.groupOf(shards[0] as number), holderToRead?.(keys[0] as string)]
  const rows = await requests.askHolder(router, group, 'getAfter', request, call, first)
  return decodeRows(rows, keys.length, limits)
}

/**
 * A get that tells whether its record is as new as a cursor. It waits for no holder to be so far:
 * the cursor may have a write that was lost.
 * @throws as RequestClient.askHolder
 */
export async function getIfAfter (
  context: ReadContext,
  text: string | undefined,
  key: string,
  options: CallOptions
): Promise<{ readonly fields: Fields | undefined, readonly isAfter: boolean }> {
  const { router, requests, limits, holderToRead } = context
  const call = requests.begin(options)
  if (router.isUnheard) await requests.heard(router, call)
  const { cache, topology, topology: { shape } } = router
  const holder = holderToRead?.(key) ?? router.holders(topology.groupOf(topology.shardOf(key)))[0]
  if (text !== undefined && holder !== undefined) {
    const home = { cache, topology }
    const cursors = [...await inTurns(joinTexts([text], home, limits), context) ?? []]
    try {
      const request = { cache, shape, keys: [key], cursors }
      const rows = await requests.ask(holder, 'getAfter', request, call, BEFORE_OTHERS)
      return { fields: decodeRows(rows, 1, limits)[0], isAfter: true }
    } catch (error) {
      if (!mayBeAnswered(error)) throw error
    }
  }
  const [fields] = await firstRecords(context, new Map(), [key], call)
  return { fields, isAfter: false }
}
