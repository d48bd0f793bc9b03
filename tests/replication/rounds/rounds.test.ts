/** Rounds between whole nodes: their trips and bytes, and what the status says of them. */
import test from 'ava'
import { startOf } from '../../../engine/cursor.js'
import { BusyError } from '../../../engine/errors.js'
import { limits, limitsWith } from '../../../engine/limits.js'
import { apart, FIELDS, SHARDS, together } from './three-nodes.js'

test('one shard is repaired in one round trip, by the node that lacks it (SPEC R32)', async t => {
  const { roundTrips, differ } = await apart(t)
  await differ(1)
  t.deepEqual(roundTrips, ['one at a'])
})

test('50 shards take one round and their diffs, near the bound (SPEC R32, R33, R34)', async t => {
  const { roundTrips, differ, stats, keys } = await apart(t)
  const before = stats('b')
  await differ(50)
  t.deepEqual(roundTrips, ['symbols at a', 'pull at a'])
  const { bytes, boundBytes, rounds, repairedShards, recent: [last] } = stats('b')
  t.is(rounds - before.rounds, 1)
  t.is(repairedShards['no-gap'], 50)
  t.like(last, { peer: 'a', cause: 'no-gap', shards: 50, examples: { length: 3 } })
  t.true(last?.examples.every(shard => [...keys.keys()].slice(0, 50).includes(shard)))
  const spent = (part: keyof typeof bytes): number => bytes[part] - before.bytes[part]
  const entryBytes = [...keys.values()].slice(0, 50)
    .reduce((sum, key) => sum + key.length + FIELDS.text.length + 8, 0)
  const framing = (spent('vectors') + spent('diffs') - entryBytes) / 50
  t.true(framing > 0 && framing <= 40, `${framing} bytes for each shard`)
  const all = spent('sketches') + spent('vectors') + spent('diffs')
  t.true(all <= 1.5 * entryBytes, `${all} bytes for ${entryBytes}`)
  const bound = boundBytes - before.boundBytes
  t.true(bound > entryBytes && bound < all, `a bound of ${bound}`)
})

test('where most shards differ their values travel, in bounded rounds (SPEC R32)', async t => {
  const few = limitsWith({
    maxItemsPerRequest: 256,
    maxKeysPerGet: 256,
    maxCursorsPerCommit: 256,
    maxShardsPerCollection: Math.min(256, limits.maxShardsPerCollection)
  })
  const { roundTrips, stats, cluster, keys, settle } = await apart(t, { limits: few })
  const some = [...keys.values()].slice(0, 900)
  await cluster.time.wait(Promise.all(some.map(key => cluster.cache('c').put(key, FIELDS))), 'puts')
  await settle()
  const rounds = roundTrips.filter(roundTrip => roundTrip !== 'pull at a')
  t.true(
    rounds.length >= 3 && rounds.every(roundTrip => roundTrip === 'values at a'),
    rounds.join()
  )
  t.is(stats('b').repairedShards['no-gap'], 900)
})

test('symbols that are too few are followed by further ones (SPEC R32)', async t => {
  const { roundTrips, cluster, keys, replicator, stats, settle } = await apart(t, { groups: 4 })
  const { topology } = replicator('a')
  const ofOneGroup = [...keys].filter(([shard]) => topology.groupOf(shard) === 3).slice(0, 15)
  const puts = ofOneGroup.map(([, key]) => [key, FIELDS] as const)
  await cluster.time.wait(cluster.cache('c').putMany(puts), 'the puts')
  await settle()
  t.deepEqual(roundTrips, ['symbols at a', 'symbols at a', 'pull at a'])
  t.is(stats('b').repairedShards['no-gap'], 15)
})

test('a round ends with values where no symbols keep up with the writes (SPEC R32)', async t => {
  const { roundTrips, hooks, differ, cluster, keys, replicator } = await apart(t, {
    limits: limitsWith({ maxSymbolTrips: 1 })
  })
  hooks.before = async () => {
    // The probes of the request know nothing of these, and a does not get them in time.
    const some = roundTrips.length > 0 ? [] : [...keys.values()].slice(0, 300)
    await Promise.all(some.map(key => cluster.cache('b').put(key, FIELDS, { ack: 'buffered' })))
  }
  const { inbox } = replicator('a')
  const receive = inbox.receive.bind(inbox)
  inbox.receive = (node, ...rest) => node === 'b' ? 'whole' : receive(node, ...rest)
  await differ(5)
  t.deepEqual(roundTrips.filter(roundTrip => roundTrip.endsWith('at a')).slice(0, 2), [
    'symbols at a',
    'values at a'
  ])
})

test('a node that restarts sends no state vector of an equal shard (SPEC R32)', async t => {
  const { cluster, roundTrips, put, stats, settle } = await together(t)
  cluster.kill('c')
  await put('a', 100)
  await cluster.time.advance(5000)
  await cluster.start('c')
  await settle()
  const { bytes, repairedShards } = stats('c')
  t.is(repairedShards.syncing, 100)
  t.true(bytes.vectors < 100 * 10 && bytes.sketches < SHARDS * 8, JSON.stringify(bytes))
  t.false(roundTrips.some(roundTrip => roundTrip.startsWith('takes')))
})

test('a node that has nothing is sent a filter, and no values (SPEC R32)', async t => {
  const { cluster, roundTrips, settle } = await together(t)
  cluster.kill('c')
  cluster.disks.delete('c')
  await cluster.start('c')
  await settle()
  t.true(roundTrips.some(roundTrip => roundTrip.startsWith('filter')), roundTrips.join())
  t.false(roundTrips.some(roundTrip => /^(values|symbols)/.test(roundTrip)), roundTrips.join())
})

test('only the committed cursors that differ are fetched (SPEC R32, C3)', async t => {
  const { cluster, replicator, hooks } = await apart(t)
  const commit = (name: string, shard: number, group: string) =>
    replicator(name).shards.cursors.commit(group, startOf(shard))
  for (let shard = 0; shard < SHARDS; shard++) for (const at of 'abc') commit(at, shard, 'all')
  const asked: number[] = []
  hooks.before = request => request.op === 'cursors' && asked.push(...request.shards)
  for (const shard of [7, 8]) commit('a', shard, 'one')
  const has = () => replicator('b').shards.cursors.consumerGroups().get('one') === 2
  await cluster.time.until(has, 'the cursors')
  t.deepEqual(new Set(asked), new Set([7, 8]))
})

test('a diff that comes with its round counts as fetched (SPEC R30, R34)', async t => {
  const { replicator, stats, differ } = await apart(t)
  const fetched = (): number => replicator('b').exchange.progress.stats.fetchedBytes
  const before = fetched() - stats('b').bytes.diffs
  await differ(1)
  t.is(fetched() - stats('b').bytes.diffs, before)
})

test('shards count as repaired also where their round fails later (SPEC R34)', async t => {
  const { cluster, hooks, stats, keys, settle } = await apart(t, { expect: ['repair-failed'] })
  let pulls = 0
  hooks.before = ({ op }) => {
    if (op === 'pull' && ++pulls === 2) throw new BusyError('busy')
  }
  const large = { text: 'y'.repeat(10_000) }
  const puts = [...keys.values()].slice(0, 50).map(key => [key, large] as const)
  await cluster.time.wait(cluster.cache('c').putMany(puts))
  await settle()
  t.true(pulls > 2)
  t.is(stats('b').repairedShards['no-gap'], 50)
  t.true(stats('b').boundBytes > 50 * large.text.length)
})
