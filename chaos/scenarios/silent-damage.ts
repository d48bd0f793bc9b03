/**
 * Flips bits in stored values, and recomputes every checksum (SPEC R38). The load pauses until the
 * scrub has repaired them, because it would report a value that was never written as a violation.
 */
import { join } from 'node:path'
import { checksum32 } from '../../engine/base/hash.js'
import { decodeSnapshot, encodeSnapshot } from '../../engine/blocks/snapshot.js'
import { limits } from '../../engine/limits.js'
import { openSqliteStore } from '../../storage/stores/sqlite-store.js'
import { CHAOS_CACHE } from '../machines/cluster.js'
import type { ScenarioContext, Scenario } from '../scenario.js'

const NAMES = ['a', 'b', 'c']
const CORRUPTED_RECORDS = 5
const VALUE = 'a value that will turn'

export const corruptionScenarios: readonly Scenario[] = [{
  name: 'values-flipped',
  shows: 'the scrub finds and repairs flipped bits that have valid checksums',
  nodes: NAMES,
  replicas: 3,
  shards: 16,
  scrubPeriodMs: 2000,
  run: async context => {
    const { cluster, truth, chance, sleep, until } = context
    for (let i = 0; i < CORRUPTED_RECORDS; i++) {
      await cluster.cache.put(`turning${i}`, { text: VALUE }, { ack: { durable: 'all' } })
      truth.keeps(`turning${i}`, { text: VALUE })
    }
    await sleep(4000) // the scrub runs beside the load
    const name = chance.pick(NAMES)
    await context.pauseLoadFor((async () => {
      await untilRound(context) // copies have one vote until all replicas have agreed
      context.expect(scrubAlerts(context, NAMES) === 0, 'the scrub raises no alarm before the damage')
      await cluster.kill(name)
      cluster.onFault(`values are corrupted in the store of ${name}`)
      const shards = await flipValues(join(cluster.dataOf(name), `${CHAOS_CACHE}.sqlite`))
      await cluster.startNode(name)
      const isRepaired = (): boolean => cluster.eventsOf(name, 'scrub-repaired') >= shards
      await until(isRepaired, `${name} to repair ${shards} shards`)
      context.expect(shards > 0 && scrubAlerts(context, [name]) > 0, `${name} reports the damage`)
      await cluster.kill(name)
      await cluster.startNode(name)
      await untilRound(context)
      context.expect(scrubAlerts(context, [name]) === 0, `the store of ${name} is repaired`)
    })())
    await sleep(2000)
  }
}]

function scrubAlerts ({ cluster }: ScenarioContext, names: readonly string[]): number {
  return names.reduce((sum, name) => sum + cluster.eventsOf(name, 'scrub-differs'), 0)
}

/** Waits until each node has completed a full scrub round that compared all its shards. */
async function untilRound ({ cluster, until }: ScenarioContext): Promise<void> {
  await cluster.outlook.settled()
  for (const name of NAMES) {
    const scrubStatus = async () => (await cluster.client.statusOf(name)).caches[CHAOS_CACHE]?.scrub
    const end = ((await scrubStatus())?.rounds ?? 0) + 2
    await until(async () => {
      const { rounds = 0, uncomparedShards } = await scrubStatus() ?? {}
      return rounds >= end && uncomparedShards === 0
    }, `a round of the scrub of ${name}`)
  }
}

/**
 * Corrupts and rewrites each shard that contains the value.
 * @returns the number of those shards
 */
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

/**
 * Flips a bit in each occurrence of the value.
 * @returns whether there was any
 */
function flip (blob: Uint8Array): boolean {
  const bytes = Buffer.from(blob.buffer, blob.byteOffset, blob.length)
  const has = bytes.includes(VALUE)
  for (let at; (at = bytes.indexOf(VALUE)) !== -1;) bytes.writeUInt8(bytes.readUInt8(at) ^ 2, at)
  return has
}
