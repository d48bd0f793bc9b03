/**
 * Reads that are at least as new as a cursor, at whichever holder (SPEC C32). A process reads its
 * own writes without them. A cursor takes that to other processes, and past the death of a holder.
 */
import { groupedBy } from '../../engine/base/grouped.js'
import { piecesOf } from '../../engine/base/pieces.js'
import type { Fields } from '../../engine/base/values.js'
import type { Call, CallOptions } from '../../engine/calls/call.js'
import { inLanes } from '../../engine/calls/lanes.js'
import { inTurns } from '../../engine/steps.js'
import { noHolder } from '../../replication/membership/router.js'
import type { Replicator } from '../../replication/replicator.js'
import type { ReadContext } from '../context.js'
import { joinTexts, textOfCursors, type ShardCursor } from '../cursors/cursor-text.js'
import { HERE, placeToRead } from '../requests/ask/place-to-read.js'
import { decodeRows } from '../requests/record-bytes.js'

/**
 * It asks the holder at which this process would read a key (place-to-read.ts). Where any would do
 * it asks all, and the cursor has what any of them has seen.
 * @throws as RequestClient.ask: another holder may lack the write, so none stands in
 */
export async function cursorOfKeys (
  context: ReadContext,
  local: Replicator | undefined,
  keys: readonly string[],
  options: CallOptions
): Promise<string> {
  const { router, requests, limits } = context
  const call = requests.begin(options)
  if (router.isUnheard) await requests.heard(router, call)
  const { cache, topology, topology: { shape } } = router
  const places = keys.flatMap(key => {
    const shard = topology.shardOf(key)
    const place = placeToRead(context, local, key, topology.groupOf(shard))
    const last = place === HERE ? router.here : place
    const nodes = last === undefined ? router.holders(topology.groupOf(shard)) : [last]
    if (nodes.length === 0) throw noHolder(router, [topology.groupOf(shard)])
    return nodes.map(node => ({ node, shard }))
  })
  const questions = [...groupedBy(places, ({ node }) => node)].flatMap(([node, all]) =>
    piecesOf([...new Set(all.map(({ shard }) => shard))], limits.maxShardsPerPoll)
      .map(shards => ({ node, shards }))
  )
  const cursors: ShardCursor[] = []
  await inLanes(questions, limits.maxGetsInFlight, async ({ node, shards }) => {
    cursors.push(...await requests.ask(node, 'ends', { cache, shape, shards }, call))
  })
  return textOfCursors({ cache, shards: shape.shards }, cursors)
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
  const home = { cache, shards: topology.shape.shards }
  const cursors = await inTurns(joinTexts(texts, home, limits), context) ?? new Map()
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
  const cursors = shards.filter(shard => byShard.has(shard))
    .map((shard): [number, Uint8Array] => [shard, byShard.get(shard) as Uint8Array])
  const request = { cache, shape: topology.shape, keys, cursors }
  const [group, first] = [topology.groupOf(shards[0] as number), holderToRead?.(keys[0] as string)]
  const rows = await requests.askHolder(router, group, 'getAfter', request, call, first)
  return decodeRows(rows, keys.length, limits)
}
