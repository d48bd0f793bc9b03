/** A placement group that moves away stays with a replica that may have the only right records. */
import test, { type ExecutionContext } from 'ava'
import { reasonsToWait } from '../../../cli/commands/admin.js'
import { CACHE } from '../../support/cluster.js'
import { flipping, PERIOD_MS, Scrubbed, THREE } from './scrubbed.js'

const phaseAt = (cluster: Scrubbed, name: string) =>
  cluster.node(name).status().caches[CACHE]?.held[0]?.phase

async function drain (cluster: Scrubbed, name: string) {
  const operator = await cluster.connect('operator')
  await cluster.time.wait(operator.place(name, { isDrained: true }))
  return operator
}

function scrubAt (cluster: Scrubbed, name: string) {
  const scrub = cluster.insides.get(name)?.replicas.get(CACHE)?.replicator.maintenance.scrub
  if (scrub === undefined) throw new Error(`${name} does not run`)
  return scrub
}

test('a replica that may be right keeps its group until the replicas agree (SPEC R38)', async t => {
  const cluster = await Scrubbed.open(t, ['a', 'b'])
  await cluster.damage('b', flipping('k7'), true)
  await cluster.round()
  await cluster.start('c')
  await drain(cluster, 'a')
  await cluster.time.advance(10_000)
  await cluster.round()
  t.is(phaseAt(cluster, 'a'), 'leaving')
  t.deepEqual(await cluster.recordAt('a', 'k7'), { n: 14 })
  t.like(cluster.scrubOf('b'), { differing: [0] })
  await cluster.time.wait(cluster.cache('a').put('k7', { n: 14 }))
  await cluster.time.until(() => phaseAt(cluster, 'a') === undefined, 'the hand-over', 600_000)
  for (const name of ['b', 'c']) t.deepEqual(await cluster.recordAt(name, 'k7'), { n: 14 })
})

test('a group stays while the other side is away, until that is given up (SPEC R38)', async t => {
  const cluster = await Scrubbed.open(t, ['a', 'b'])
  await cluster.damage('b', flipping('k7'), true)
  await cluster.round()
  cluster.kill('b')
  await cluster.untilSettled()
  await cluster.round()
  await Promise.all([cluster.start('c'), cluster.start('d')])
  const operator = await drain(cluster, 'a')
  await cluster.time.advance(10_000)
  await cluster.round()
  t.is(phaseAt(cluster, 'a'), 'leaving')
  await cluster.time.wait(operator.forget('b'))
  await cluster.time.until(() => phaseAt(cluster, 'a') === undefined, 'the hand-over', 600_000)
  for (const name of ['c', 'd']) t.deepEqual(await cluster.recordAt(name, 'k7'), { n: 14 })
})

test('a group stays from when a peer reports a difference, before a check (SPEC R38)', async t => {
  const cluster = await Scrubbed.open(t, ['a', 'b'])
  scrubAt(cluster, 'a').isPaused = true
  await cluster.damage('b', flipping('k7'), true)
  await cluster.time.until(() => cluster.scrubOf('b')?.differingShards === 1, 'the finding')
  await cluster.time.advance(PERIOD_MS)
  await cluster.start('c')
  await drain(cluster, 'a')
  await cluster.time.advance(10_000)
  t.is(phaseAt(cluster, 'a'), 'leaving')
  scrubAt(cluster, 'a').isPaused = false
  await cluster.round()
  t.like(cluster.scrubOf('a'), { differing: [0] })
  t.deepEqual(await cluster.recordAt('a', 'k7'), { n: 14 })
})

test('a group goes once the difference that a peer reported has gone (SPEC R38)', async t => {
  const cluster = await Scrubbed.open(t, ['a', 'b'])
  scrubAt(cluster, 'a').isPaused = true
  await cluster.damage('b', flipping('k7'), true)
  await cluster.time.until(() => cluster.scrubOf('b')?.differingShards === 1, 'the finding')
  await cluster.time.wait(cluster.cache('a').put('k7', { n: 14 }, { ack: 'all' }))
  await cluster.start('c')
  await drain(cluster, 'a')
  scrubAt(cluster, 'a').isPaused = false
  await cluster.time.until(() => phaseAt(cluster, 'a') === undefined, 'the hand-over', 600_000)
  for (const name of ['b', 'c']) t.deepEqual(await cluster.recordAt(name, 'k7'), { n: 14 })
})

/** Node a is right and drained, b is wrong, and c has copied b. */
async function keptBesideACopy (t: ExecutionContext): Promise<Scrubbed> {
  const cluster = await Scrubbed.open(t, ['a', 'b'])
  await cluster.damage('b', flipping('k7'), true)
  await cluster.round()
  await drain(cluster, 'a')
  cluster.network.partition(['a'], ['c'])
  await cluster.start('c')
  await cluster.time.until(() => phaseAt(cluster, 'c') === 'ready', 'the copy')
  cluster.network.heal()
  await cluster.time.advance(10_000)
  await cluster.round()
  t.deepEqual(await cluster.recordAt('c', 'k7'), { n: 15 })
  return cluster
}

test('a check without the replica that is kept makes no copy a witness (SPEC R38)', async t => {
  const cluster = await keptBesideACopy(t)
  const scrub = scrubAt(cluster, 'a')
  const answer = scrub.answer.bind(scrub)
  scrub.answer = async request =>
    request.op === 'sums' && request.from === 'c' ? null : await answer(request)
  await cluster.round()
  scrub.answer = answer
  await cluster.round()
  await cluster.round()
  t.is(phaseAt(cluster, 'a'), 'leaving')
  t.deepEqual(await cluster.recordAt('a', 'k7'), { n: 14 })
})

test('a group stays through a cut of another replica, and drain says why (SPEC R38)', async t => {
  const cluster = await keptBesideACopy(t)
  cluster.network.partition(['c'], ['a', 'b'])
  await cluster.time.advance(15_000)
  cluster.network.heal()
  await cluster.time.advance(15_000)
  t.is(phaseAt(cluster, 'a'), 'leaving')
  t.regex(reasonsToWait(cluster.node('a').status(), []).join(), /^a keeps placement groups of/)
  await cluster.time.wait(cluster.cache('a').put('k7', { n: 14 }))
  await cluster.time.until(() => phaseAt(cluster, 'a') === undefined, 'the hand-over', 600_000)
})

test('a replica that is leaving repairs itself too (SPEC R38)', async t => {
  const cluster = await Scrubbed.open(t, THREE)
  scrubAt(cluster, 'a').isPaused = true
  await cluster.damage('a', flipping('k7'), true)
  await cluster.time.until(() => cluster.scrubOf('b')?.differingShards === 1, 'the finding')
  await drain(cluster, 'a')
  cluster.network.partition(['a'], ['d']) // a copy of the damage would end the majority
  await cluster.start('d')
  await cluster.time.until(() => phaseAt(cluster, 'd') === 'ready', 'the copy')
  cluster.network.heal()
  await cluster.time.advance(10_000)
  t.is(phaseAt(cluster, 'a'), 'leaving')
  scrubAt(cluster, 'a').isPaused = false
  await cluster.time.until(() => phaseAt(cluster, 'a') === undefined, 'the hand-over', 600_000)
  t.true(cluster.events.some(({ node, event }) => node === 'a' && event.type === 'scrub-repaired'))
})
