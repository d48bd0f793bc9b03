/** With many shards, the turns that two replicas give the same one lie far apart. */
import test, { type ExecutionContext } from 'ava'
import { assertScrubIsClean } from '../../../cli/commands/admin.js'
import { CACHE } from '../../support/cluster.js'
import { flipping, Scrubbed } from './scrubbed.js'

const SHARDS = 48
const STEP_MS = 2000
const PERIOD_MS = SHARDS * STEP_MS

/** Two replicas that differ in shard 0, at the moment at which the first of them finds it. */
async function differing (t: ExecutionContext, seed: number) {
  const timing = { scrubPeriodMs: PERIOD_MS, diskLostAfterMs: 10_000 }
  const cluster = new Scrubbed(t, { seed, shards: SHARDS, groups: 1, timing })
  await cluster.start('a', 'b')
  await cluster.untilSettled()
  const keys = Array.from({ length: 300 }, (_, i) => `k${i}`)
  await cluster.time.wait(Promise.all(keys.map(key => cluster.cache('a').put(key, { n: 14 }))))
  await cluster.flush()
  await cluster.untilSettled()
  const key = keys.find(it => cluster.shards('a').record(0, it) !== undefined) ?? ''
  await cluster.damage('b', flipping(key), true)
  const alarmed = (): string[] =>
    [...cluster.nodes.keys()].filter(name => cluster.scrubOf(name)?.differingShards === 1).sort()
  await cluster.time.until(() => alarmed().length > 0, 'the difference', 2 * PERIOD_MS)
  return { cluster, alarmed }
}

test('a difference outlasts the replica that has found it first (SPEC R38)', async t => {
  const { cluster, alarmed } = await differing(t, 1)
  const [finder = ''] = alarmed()
  await cluster.time.advance(2 * STEP_MS)
  cluster.kill(finder)
  await cluster.time.advance(PERIOD_MS)
  t.deepEqual(alarmed(), [finder === 'a' ? 'b' : 'a'])
})

test('nobody learns of a node as the other side once that is given up (SPEC R38)', async t => {
  const { cluster, alarmed } = await differing(t, 1)
  await cluster.time.until(() => alarmed().length === 2, 'both to know', 2 * PERIOD_MS)
  cluster.kill('b')
  await cluster.time.advance(20_000)
  await cluster.start('c')
  await cluster.untilSettled()
  const operator = await cluster.connect('operator')
  t.deepEqual(alarmed(), ['a'])
  t.like(await cluster.time.wait(operator.forget('b')), [{ node: 'b' }])
  // The shard has its first turn at c before a has looked at it again.
  const scrub = cluster.insides.get('c')?.replicas.get(CACHE)?.replicator.maintenance.scrub ??
    t.fail()
  t.true(await cluster.time.wait(scrub.mayCopy(0)))
  await cluster.time.advance(PERIOD_MS)
  t.deepEqual(alarmed(), [])
})

test('no drain begins at a node that may be the only right one (SPEC R45)', async t => {
  const cluster = await Scrubbed.open(t, ['a', 'b'])
  assertScrubIsClean(cluster.node('a').status())
  await cluster.damage('b', flipping('k7'), true)
  await cluster.round()
  t.throws(() => assertScrubIsClean(cluster.node('a').status()), {
    message: /^a has shards of prices whose replicas differ/
  })
})
