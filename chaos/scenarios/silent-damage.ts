/**
 * Bits turn in stored values, and every checksum is made right again (SPEC R38). The load rests
 * until the scrub has mended them: it would take a value that nobody has written for a mistake.
 */
import { join } from 'node:path'
import { checksum32 } from '../../engine/base/hash.js'
import { decodeSnapshot, encodeSnapshot } from '../../engine/blocks/snapshot.js'
import { limits } from '../../engine/limits.js'
import { openSqliteStore } from '../../storage/stores/sqlite-store.js'
import { CHAOS_CACHE } from '../machines/cluster.js'
import type { Arena, Scenario } from '../scenario.js'

const NAMES = ['a', 'b', 'c']
const RECORDS = 5
const VALUE = 'a value that will turn'

export const silentDamage: readonly Scenario[] = [{
  name: 'values-flipped',
  shows: 'the scrub finds and repairs flipped bits that have valid checksums',
  nodes: NAMES,
  replicas: 3,
  shards: 16,
  scrubPeriodMs: 2000,
  run: async arena => {
    const { cluster, truth, chance, sleep, until } = arena
    for (let i = 0; i < RECORDS; i++) {
      await cluster.cache.put(`turning${i}`, { text: VALUE }, { ack: { durable: 'all' } })
      truth.keeps(`turning${i}`, { text: VALUE })
    }
    await sleep(4000) // the scrub runs beside the load
    const name = chance.pick(NAMES)
    await arena.restFor((async () => {
      await untilRound(arena) // copies have one vote until all holders have agreed
      arena.expect(told(arena, NAMES) === 0, 'the scrub raises no alarm before the damage')
      await cluster.kill(name)
      cluster.onFault(`values are corrupted in the store of ${name}`)
      const shards = await flipValues(join(cluster.dataOf(name), `${CHAOS_CACHE}.sqlite`))
      await cluster.startNode(name)
      const isMended = (): boolean => cluster.eventsOf(name, 'scrub-repaired') >= shards
      await until(isMended, `${name} to repair ${shards} shards`)
      arena.expect(shards > 0 && told(arena, [name]) > 0, `${name} reports the damage`)
      await cluster.kill(name)
      await cluster.startNode(name)
      await untilRound(arena)
      arena.expect(told(arena, [name]) === 0, `the store of ${name} is repaired`)
    })())
    await sleep(2000)
  }
}]

function told ({ cluster }: Arena, names: readonly string[]): number {
  return names.reduce((sum, name) => sum + cluster.eventsOf(name, 'scrub-differs'), 0)
}

/** Until each node has made a whole round, in which it has compared all its shards. */
async function untilRound ({ cluster, until }: Arena): Promise<void> {
  await cluster.outlook.settled()
  for (const name of NAMES) {
    const look = async () => (await cluster.client.statusOf(name)).caches[CHAOS_CACHE]?.scrub
    const end = ((await look())?.rounds ?? 0) + 2
    await until(async () => {
      const { rounds = 0, uncomparedShards } = await look() ?? {}
      return rounds >= end && uncomparedShards === 0
    }, `a round of the scrub of ${name}`)
  }
}

/** Stores each shard that has the value anew. @returns how many there were */
async function flipValues (path: string): Promise<number> {
  const store = openSqliteStore({ path, limits })
  try {
    const damaged = [...store.shards()].filter(stored => stored !== null)
      .filter(({ blocks, deltas }) => [...blocks, ...deltas].filter(flip).length > 0)
    const none = { drops: [], blocks: [], snapshots: [], deltas: [], cursors: [] }
    for (const { shard, snapshot, blocks, deltas, cursors } of damaged) {
      const head = snapshot && decodeSnapshot(snapshot, limits)
      const checksums = blocks.map(block => checksum32(block))
      await store.commit({
        ...none,
        drops: [shard],
        blocks: blocks.map((block, index) => ({ shard, index, block })),
        snapshots: head === null
          ? []
          : [{ shard, snapshot: encodeSnapshot({ ...head, checksums }) }],
        cursors: cursors.map(cursor => ({ shard, ...cursor }))
      })
      await store.commit({ ...none, deltas: deltas.map(delta => ({ shard, delta })) })
    }
    return damaged.length
  } finally {
    await store.close()
  }
}

/** Turns a bit of the value wherever the blob has it. @returns whether it has */
function flip (blob: Uint8Array): boolean {
  const bytes = Buffer.from(blob.buffer, blob.byteOffset, blob.length)
  const has = bytes.includes(VALUE)
  for (let at; (at = bytes.indexOf(VALUE)) !== -1;) bytes.writeUInt8(bytes.readUInt8(at) ^ 2, at)
  return has
}
