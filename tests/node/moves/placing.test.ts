/** The place of a node is changed while it runs, and is written to. */
import test, { type ExecutionContext } from 'ava'
import { groupsLeftAt } from '../../../cli/commands/admin.js'
import type { PlaceChange } from '../../../index.js'
import { CACHE, type ClusterOptions } from '../../support/cluster.js'
import { keysOf, startZones } from '../zones/zoned-cluster.js'

const GROUPS = 32
const KEYS = keysOf(200)

async function running (t: ExecutionContext, names: string[], options: ClusterOptions = {}) {
  const shape = { groups: GROUPS, shards: GROUPS, replicas: 2 }
  const cluster = await startZones(t, names, { ...shape, ...options })
  const client = await cluster.connect('client')
  const cache = client.cache(CACHE)
  await cluster.write(cache, KEYS)
  let counted = 0
  const ask = (node: string, change: PlaceChange) => cluster.time.wait(client.place(node, change))
  return {
    cluster,
    client,
    ask,
    groupsAt: (node: string) => cluster.node(node).status().caches[CACHE]?.held.length,
    /** Counts on in each record while the placement groups move, and finds each count after it. */
    place: async (node: string, change: PlaceChange) => {
      const place = await ask(node, change)
      for (let i = 0; i < 5; i++, counted++) {
        await cluster.time.wait(Promise.all(KEYS.map(key => cache.increment(key, 'n', 1))))
        await cluster.time.advance(50)
      }
      await cluster.untilSettled()
      const records = [...(await cluster.scan(cache)).values()]
      t.is(records.filter(({ n, value }) => n === counted && value).length, KEYS.length)
      return place
    }
  }
}

test('another weight moves placement groups to that node, and back (SPEC R44)', async t => {
  const { place, groupsAt, cluster } = await running(t, ['a1', 'b1', 'c1', 'd1'])
  const before = groupsAt('a1') ?? 0
  t.deepEqual(await place('a1', { weight: 1000 }), {
    weight: 1000,
    zone: 'a',
    host: 'a1',
    isDrained: false
  })
  t.true(before < GROUPS && groupsAt('a1') === GROUPS)
  await place('a1', { weight: 1 })
  t.is(groupsAt('a1'), before)
  t.is(cluster.eventsOf('place-changed').length, 2)
})

test('another zone spreads the replicas again, and is read in (SPEC R44)', async t => {
  const { place, groupsAt, cluster } = await running(t, ['a1', 'a2', 'a3'])
  await place('a3', { zone: 'b' })
  t.is(groupsAt('a3'), GROUPS)
  const near = await cluster.client('near', { zone: 'b' })
  await cluster.time.advance(1000)
  await cluster.time.wait(near.getMany(KEYS))
  t.deepEqual(Object.keys(cluster.asked('near', 'get')), ['a3'])
  t.deepEqual(await place('a3', { zone: null, host: null }), { weight: 1, isDrained: false })
})

test('a drained node holds nothing, though it is alone in its zone (SPEC R45)', async t => {
  const { place, groupsAt, cluster } = await running(t, ['a1', 'a2', 'b1'])
  await place('b1', { isDrained: true })
  t.deepEqual(groupsLeftAt(cluster.node('b1').status()), { [CACHE]: 0 })
  t.is(cluster.node('b1').waitsFor, undefined)
  await place('b1', { isDrained: false })
  t.is(groupsAt('b1'), GROUPS)
  t.throws(() => groupsLeftAt(cluster.node('b1').status()), { message: /no longer drained/ })
})

test('no drain lowers the number of copies (SPEC R45)', async t => {
  const { place, cluster } = await running(t, ['a1', 'b1', 'c1'])
  for (const node of ['a1', 'b1', 'c1']) await place(node, { isDrained: true })
  for (let group = 0; group < GROUPS; group++) t.is(cluster.replicas(group).length, 2)
  t.throws(() => groupsLeftAt(cluster.node('a1').status()), {
    message: /nodes that are not drained/
  })
})

test('a drained node stands in for one that has died (SPEC R45)', async t => {
  const { place, groupsAt, cluster } = await running(t, ['a1', 'b1', 'c1'])
  await place('c1', { isDrained: true })
  cluster.kill('a1')
  await cluster.untilSettled()
  t.is(groupsAt('c1'), GROUPS)
  t.is((await cluster.scan(cluster.cache('c1'), 'c1')).size, KEYS.length)
})

test('a node in memory starts with its settings again (SPEC R44)', async t => {
  const { place, groupsAt, cluster } = await running(t, ['a1', 'b1', 'c1'], { inMemory: true })
  const before = groupsAt('c1')
  await place('c1', { isDrained: true, zone: 'a' })
  await cluster.close('c1')
  await cluster.start('c1')
  await cluster.untilSettled()
  t.is(groupsAt('c1'), before)
})

test('a change that cannot be is refused whole, by its value (SPEC R44)', async t => {
  const { client, ask, cluster } = await running(t, ['a1', 'b1'])
  const refusal = (change: object) => t.throws(() => client.place('a1', change))?.message ?? ''
  t.regex(refusal({ weight: 0 }), /^weight must be a number from 0\.001 to 1000, got 0$/)
  t.regex(refusal({ zone: '' }), /^zone/)
  t.regex(refusal({ host: 'x'.repeat(300) }), /^host/)
  t.regex(refusal({ drained: true }), /^drained is not a setting/)
  t.like(await ask('a1', { zone: undefined }), { weight: 1, zone: 'a' })
  t.deepEqual(cluster.eventsOf('place-changed'), [])
})
