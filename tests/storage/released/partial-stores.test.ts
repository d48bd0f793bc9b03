/** Nodes of schema 1 that held only a part of their cache, and start one after the other. */
import test from 'ava'
import { Topology } from '../../../engine/topology/topology.js'
import { migratedStore } from '../../../storage/stores/sqlite-migration.js'
import { seedsWithinBudget } from '../../support/properties.js'
import { temporaryFolder } from '../stores/temporary-folder.js'
import { ReleasedCluster, unpack } from './directories.js'
import { SPREAD_KEYS } from './expected.js'

const caches = { offers: { shards: 64, replicas: 2 } }
const RECORDS = Object.fromEntries(SPREAD_KEYS.map(key => [key, { n: 1 }]))

test('a migrated part of a cache waits for the rest, also after a restart (SPEC S23)', async t => {
  const cluster = new ReleasedCluster(t)
  const dataDir = unpack(t, 'schema-1/spread/a')
  for (let start = 0; start < 2; start++) {
    const node = await cluster.begin(dataDir, { caches })
    await cluster.time.advance(20_000)
    t.regex(node.waitsFor ?? 'ready', /migrated store has only part/)
    const reads = SPREAD_KEYS.slice(0, 30).map(key => node.cache('offers').get(key))
    const results = await cluster.time.wait(Promise.allSettled(reads))
    t.false(results.some(it => it.status === 'fulfilled' && it.value === undefined))
    await cluster.close('a')
  }
  const open = (name: string, dir = unpack(t, `schema-1/spread/${name}`)) =>
    cluster.open(dir, { name, caches })
  const [a] = await Promise.all([open('a', dataDir), open('b')])
  t.deepEqual(await cluster.records(a), RECORDS, 'two of three nodes have every group')
  t.deepEqual(await cluster.records(await open('c')), RECORDS)
})

test('new writes do not pass for the rest of a migrated cache (SPEC S23)', async t => {
  const cluster = new ReleasedCluster(t)
  const [a] = await Promise.all([
    cluster.begin(unpack(t, 'schema-1/spread/a'), { caches }),
    cluster.begin(unpack(t, 'schema-1/spread/a'), { name: 'same-part', caches })
  ])
  const cache = a.cache('offers')
  const puts = SPREAD_KEYS.map(key => cache.put(`new-${key}`, { n: 1 }, { ack: 'buffered' }))
  await cluster.time.wait(Promise.all(puts))
  await cluster.time.advance(5000)
  t.regex(a.waitsFor ?? 'ready', /migrated store has only part/)
})

test('expectNodes lets a migrated part begin without the rest (SPEC S23)', async t => {
  const cluster = new ReleasedCluster(t, { expectNodes: 2 })
  const [a] = await Promise.all([
    cluster.open(unpack(t, 'schema-1/spread/a'), { caches }),
    cluster.open(temporaryFolder(t), { name: 'new', caches })
  ])
  const { length } = Object.keys(await cluster.records(a))
  t.true(length > 0 && length < SPREAD_KEYS.length)
})

test('a whole cache of any size is not taken for a part', t => {
  for (const seed of seedsWithinBudget(t, 20)) {
    for (const shape of [{ shards: 64, groups: 64 }, { shards: 100, groups: 64 }]) {
      const topology = new Topology(shape)
      const keys = new Map<number, number>()
      for (let n = 0; n < 1000; n++) {
        if (n % 10 === 0) {
          const { groups, leastGroups } = migratedStore(shape, keys)
          t.true(groups.length >= leastGroups, `${n} keys`)
        }
        const shard = topology.shardOf(`${seed}-${n}`)
        keys.set(shard, (keys.get(shard) ?? 0) + 1)
      }
    }
  }
})
