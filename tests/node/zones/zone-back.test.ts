/** A zone that was lost fetches what has changed, once, and little else. */
import test, { type ExecutionContext } from 'ava'
import { CACHE } from '../../support/cluster.js'
import { crossesZones, keysOf, SIX, startZones } from './zoned-cluster.js'

const ALL = keysOf(480)
const CHANGED = keysOf(96)
/** A diff has about 6 % beside the values of its records. */
const MOST_PER_BYTE = 1.2

type Loss = 'killed' | 'cut off' | 'without network'

/** Zone c is lost for 7 s, and then a fifth of the records change. Nodes are heard one by one. */
async function lose (t: ExecutionContext, names: readonly string[], replicas: number, how: Loss) {
  const options = { replicas, groups: 16, shards: 32, faults: { delayMs: [1, 40] } } as const
  const cluster = await startZones(t, names, { ...options, seed: 2 })
  const { network, time } = cluster
  const lost = names.filter(name => name.startsWith('c'))
  await cluster.write(cluster.cache('a1'), ALL)
  await time.advance(1000)
  const [hadBytes, changedBytes] = [cluster.bytesAt(lost, ALL), cluster.bytesAt(lost, CHANGED)]
  cluster.fetches.length = 0
  if (how === 'cut off') network.partition(lost, names.filter(name => !lost.includes(name)))
  for (const name of how === 'killed' ? lost : []) cluster.kill(name)
  for (const name of how === 'without network' ? lost : []) network.disconnect(name)
  await time.advance(7000)
  await cluster.write(cluster.cache('a1'), CHANGED.slice(0, 48))
  await cluster.write(cluster.cache('b1'), CHANGED.slice(48))
  await time.advance(1230)
  const comeBack = async (): Promise<void> => {
    network.heal()
    for (const name of how === 'without network' ? lost : []) network.reconnect(name)
    if (how === 'killed') await cluster.start(...lost)
  }
  return { cluster, hadBytes, changedBytes, comeBack }
}

const CASES = [[['a1', 'b1', 'c1'], 3], [['a1', 'b1', 'c1'], 2], [SIX, 3], [SIX, 2]] as const

for (const how of ['killed', 'cut off', 'without network'] as const) {
  for (const [names, replicas] of CASES) {
    const of = `${names.length} nodes, ${replicas} replicas`
    test.serial(`a zone that was ${how} fetches only what changed: ${of} (SPEC R41)`, async t => {
      const { cluster, hadBytes, changedBytes, comeBack } = await lose(t, names, replicas, how)
      const awayBytes = cluster.fetchedBytes(({ by }) => !by.startsWith('c'))
      t.true(awayBytes <= hadBytes * MOST_PER_BYTE, `${awayBytes} replace ${hadBytes} bytes`)
      if (replicas === 3) t.is(cluster.fetchedBytes(crossesZones), 0, 'each zone has a copy')
      cluster.fetches.length = 0
      await comeBack()
      await cluster.untilSettled()
      await cluster.time.advance(2000)
      const perByte = cluster.fetchedBytes() / changedBytes
      t.log(`away ${(awayBytes / hadBytes).toFixed(2)}, back ${perByte.toFixed(2)}`)
      t.true(perByte >= 1 && perByte <= MOST_PER_BYTE, `${perByte} times what changed`)
    })
  }
}

test('the first node of a zone that is back leaves the next its share (SPEC R41)', async t => {
  const { cluster, changedBytes } = await lose(t, SIX, 3, 'killed')
  cluster.fetches.length = 0
  await cluster.start('c1')
  await cluster.time.advance(1000)
  await cluster.start('c2')
  await cluster.untilSettled()
  const perByte = cluster.fetchedBytes() / changedBytes
  t.true(perByte <= MOST_PER_BYTE, `${perByte} times what changed`)
})

test('where the other does not come, it fetches the share of both (SPEC R41)', async t => {
  const { cluster } = await lose(t, SIX, 3, 'killed')
  await cluster.start('c1')
  await cluster.untilSettled()
  t.is(cluster.node('c1').status().caches[CACHE]?.records, ALL.length)
})

test('a group that was passed over is not in sync because its owners die (SPEC R41)', async t => {
  const { cluster, comeBack } = await lose(t, SIX, 3, 'cut off')
  await comeBack()
  const { held } = cluster.insides.get('c1')?.replicas.get(CACHE)?.replicator ?? {}
  const going = () => held?.in('stale').filter(group => held.isWithItsOwners(group)) ?? []
  await cluster.time.until(() => going().length > 0, 'a group to be passed over')
  const passed = going()
  for (const name of SIX) if (name !== 'c1') cluster.kill(name)
  await cluster.time.advance(10_000)
  t.deepEqual(passed.map(group => held?.phase(group)), passed.map(() => 'syncing'))
})
