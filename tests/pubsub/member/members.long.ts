/** Members share the shards of their group. All times are virtual. */
import test from 'ava'
import { encodeCursor, startOf } from '../../../engine/cursor.js'
import type { Caches } from '../../../node/caches.js'
import { CACHE } from '../../support/cluster.js'
import { fill } from '../cursors/reading.js'
import { Members } from './members.js'

/** The failure timeout and one heartbeat. */
const UNREAD_MS = 3500

test('each record goes to one member, also while members come and go (SPEC C24)', async t => {
  const group = await Members.start(t)
  const keys = await group.write('first')
  const slow = await group.join('m1', { batchSize: 5 })
  slow.work = () => group.sleep(100)
  await group.rest(1000)
  await group.join('m2')
  await group.untilShares(['m1', 'm2'], [8, 8])
  await group.join('a')
  keys.push(...await group.write('second'))
  await group.untilShares(['m1', 'm2', 'a'], [6, 6, 4])
  slow.stop()
  t.true(await group.untilShares(['m2', 'a'], [8, 8]) <= 500)
  keys.push(...await group.write('third'))
  await group.rest()
  t.deepEqual(group.delivered, keys.sort())
  t.deepEqual(group.eventsOf('commit-fenced'), [])
})

test('an eleventh member has its share in a second, and no more moves (SPEC C24)', async t => {
  const group = await Members.start(t, { shards: 640, groups: 64 })
  const names = Array.from({ length: 10 }, (_, i) => `m${i}`)
  for (const name of names) await group.connect(name)
  for (const name of names) await group.join(name)
  await group.untilShares(names, [60, 60, 60, 60, 60, 60, 70, 70, 70, 70])
  const { length } = group.events
  await group.join('new')
  const shares = [50, 50, ...Array<number>(9).fill(60)]
  t.true(await group.untilShares([...names, 'new'], shares) <= 1000)
  t.is(group.lostSince(length), 50)
})

test('more members than placement groups share these, and go back (SPEC C24)', async t => {
  const group = await Members.start(t, { shards: 12, groups: 2 })
  const keys = await group.write('first')
  for (const name of ['m1', 'm2', 'm3']) await group.join(name)
  await group.untilShares(['m1', 'm2', 'm3'], [4, 4, 4])
  keys.push(...await group.write('second'))
  await group.rest()
  await group.close('m1')
  t.true(await group.untilShares(['m2', 'm3'], [6, 6]) <= 1000)
  keys.push(...await group.write('third'))
  await group.rest()
  t.deepEqual(group.delivered, keys.sort())
})

for (const victim of ['a member', 'a member and its coordinator']) {
  test(`the shards are read again in time after the death of ${victim} (SPEC C24)`, async t => {
    const group = await Members.start(t, { replicas: 3 })
    const first = victim === 'a member' ? 'm1' : group.coordinator
    for (const name of [first, 'm2']) await group.join(name)
    await group.untilShares([first, 'm2'], [8, 8])
    await group.rest(1000)
    group.kill(first)
    t.true(await group.untilShares(['m2'], [16]) <= UNREAD_MS)
  })
}

test('the death of a coordinator moves nothing, nor does its return (SPEC C24)', async t => {
  const group = await Members.start(t)
  for (const name of ['m1', 'm2']) await group.join(name)
  await group.untilShares(['m1', 'm2'], [8, 8])
  const [{ length }, { coordinator }] = [group.events, group]
  await group.rest(500)
  group.kill(coordinator)
  await group.rest(10_000)
  await group.startNode(coordinator)
  await group.rest(10_000)
  t.is(group.lostSince(length), 0)
})

test('a rolling restart of static members moves nothing (SPEC C24)', async t => {
  const group = await Members.start(t)
  const join = (name: string, process: string) =>
    group.join(process, { member: { name, awayMs: 10_000 } })
  for (const name of ['x', 'y']) await join(name, `${name}1`)
  await group.untilShares(['x1', 'y1'], [8, 8])
  const { length } = group.events
  await group.close('x1')
  const keys = await group.write('k')
  await group.rest(5000)
  await join('x', 'x2')
  await group.rest()
  group.kill('y1')
  await group.rest(5000)
  const earlier = await join('y', 'y2')
  await group.untilShares(['x2', 'y2'], [8, 8])
  t.deepEqual([group.lostSince(length), group.delivered], [0, keys])
  await join('y', 'y3')
  t.like(await group.time.wait(earlier.ended), { code: 'NAME_TAKEN' })
  await group.close('y3')
  t.true(await group.untilShares(['x2'], [16]) >= 9000)
})

test('the commit of a member that was too slow to hand over is refused (SPEC C25)', async t => {
  const group = await Members.start(t)
  const keys = await group.write('k')
  const slow = await group.join('m1', { member: { handOverMs: 3000 } })
  slow.work = () => group.sleep(6000)
  await group.rest(1500)
  const other = await group.join('m2')
  const seen: string[] = []
  other.work = ({ changes }) => {
    seen.push(...changes.map(({ key }) => key))
    return new Promise(() => {}) // it commits nothing
  }
  await group.time.until(() => slow.keys.length > 0, 'the commit')
  await group.rest(500)
  t.true(group.eventsOf('commit-fenced').length > 0)
  const isCommitted = (key: string): boolean =>
    [...group.insides.values()].some(({ replicas }) =>
      replicas.get(CACHE)?.replicator.shards.cursors.standing(group.cache('a').shardOf(key), 'g')
        ?.seen.size
    )
  t.true(seen.length > 0 && seen.length < keys.length)
  t.deepEqual(seen.filter(isCommitted), [])
})

test('a member that replicas refuse gets a later term, and goes on (SPEC C25)', async t => {
  const group = await Members.start(t)
  await group.join('m1')
  await group.untilShares(['m1'], [16])
  // As from a coordinator on the other side of a cut, whose clock is far ahead.
  const terms = Array.from({ length: 16 }, (_, slice): [number, number] => [slice, 8e15])
  for (const { replicas } of group.insides.values()) {
    const replicator = replicas.get(CACHE)?.replicator
    for (const [shard, latestTerm] of terms) {
      if (replicator?.held.has(replicator.topology.groupOf(shard)) !== true) continue
      replicator.writes.commitCursor(shard, 'g', { ...startOf(shard), latestTerm })
    }
  }
  const { length } = group.events
  const keys = await group.write('k')
  await group.rest()
  t.deepEqual([group.lostSince(length), group.delivered], [16, keys])
})

test('the checkpoints of two members restore into three (SPEC C22, C24)', async t => {
  const group = await Members.start(t)
  const keys = await group.write('first')
  const checkpoints: string[] = []
  const join = async (name: string, options = {}) => {
    const member = await group.join(name, { from: () => checkpoints, ...options })
    member.work = ({ cursor }) => checkpoints.push(cursor)
  }
  for (const name of ['m1', 'm2']) await join(name)
  await group.rest(3000)
  for (const name of ['m1', 'm2']) await group.close(name)
  keys.push(...await group.write('second'))
  for (const name of ['n1', 'n2', 'n3']) await join(name, { group: 'restored' })
  await group.untilShares(['n1', 'n2', 'n3'], [6, 6, 4])
  await group.rest()
  t.deepEqual(group.delivered, keys.sort())
})

test('options of a member that cannot work are refused at once', async t => {
  const cache = (await Members.start(t)).cache('a')
  for (
    const [options, message] of [
      [{ member: 'x' }, /member must be an object/],
      [{ member: { name: '' } }, /member.name must be a non-empty string/],
      [{ member: { awayMs: 5 } }, /Set member.name/],
      [{ member: { name: 'x', awayMs: -1 } }, /from 0 to 3600000/],
      [{ member: { id: 'x' } }, /id/]
    ] as const
  ) t.throws(() => cache.consume({ group: 'g', ...options as object }), { message })
})

test('members share the rate of their group, and are described (SPEC C24, C27)', async t => {
  const group = await Members.start(t)
  for (const name of ['x', 'y']) {
    await group.join(name, { member: { name }, groupRatePerSecond: 100 })
  }
  await group.untilShares(['x', 'y'], [8, 8])
  await group.write('k', 2000)
  await group.rest(5000)
  t.true(Math.abs(group.delivered.length - 500) < 50, `${group.delivered.length} records`)
  await group.close('y')
  await group.rest(100)
  t.like(await group.time.wait(group.cache('a').describeGroup('g')), {
    members: [{ name: 'x', shards: 8, isAway: false }, { name: 'y', shards: 8, isAway: true }]
  })
})

test('members with `latest` all begin at the call of the first (SPEC C23, C24)', async t => {
  const group = await Members.start(t)
  await group.write('old')
  const first = await group.join('m1', { from: 'latest' })
  await group.rest(300) // it has no shard yet
  first.stop()
  const keys = await group.write('new')
  for (const name of ['m2', 'm3']) await group.join(name, { from: 'latest' })
  await group.rest(3000)
  t.deepEqual(group.delivered, keys)
})

test('a member goes back to its coordinator as soon as that answers (SPEC C24)', async t => {
  const group = await Members.start(t)
  for (const name of ['m1', 'm2']) await group.join(name)
  await group.untilShares(['m1', 'm2'], [8, 8])
  await group.rest(1000)
  const { length } = group.events
  group.network.partition('m1', group.coordinator)
  await group.rest(2000)
  group.network.heal()
  await group.rest(10_000)
  t.is(group.lostSince(length), 0)
})

test('a new coordinator keeps the later of two processes of one name (SPEC C24)', async t => {
  const group = await Members.start(t)
  const earlier = await group.join('x1', { member: { name: 'x' } })
  await group.untilShares(['x1'], [16])
  group.network.disconnect('x1')
  await group.join('x2', { member: { name: 'x' } })
  await group.untilShares(['x2'], [16])
  group.kill(group.coordinator)
  await group.rest(10_000)
  group.network.reconnect('x1')
  t.like(await group.time.wait(earlier.ended), { code: 'NAME_TAKEN' })
  await group.rest()
  t.is(group.shardsOf('x2'), 16)
})

test('a static member is given no more shards while it is away (SPEC C24)', async t => {
  const group = await Members.start(t)
  for (const name of 'xyz') await group.join(name, { member: name === 'z' ? true : { name } })
  await group.untilShares(['x', 'y', 'z'], [6, 6, 4])
  const kept = group.shardsOf('x')
  for (const name of 'xz') await group.close(name)
  t.true(await group.untilShares(['y'], [16 - kept]) <= 1000)
  await group.join('x2', { member: { name: 'x' } })
  await group.untilShares(['x2', 'y'], [8, 8])
})

test('a group with members is not reset (SPEC C28)', async t => {
  const group = await Members.start(t)
  const reset = (preview: boolean) =>
    group.time.wait(group.cache('a').resetGroup('g', 'earliest', { preview }))
  await group.join('m1', { member: { name: 'x' } })
  await group.untilShares(['m1'], [16])
  await t.throwsAsync(reset(false), { code: 'GROUP_IN_USE', message: /"x"/ })
  await reset(true)
  await group.close('m1')
  await reset(false)
})

test('a member is given the shards that lie on its host (SPEC C24)', async t => {
  const group = new Members(t, { replicas: 1, shards: 64, groups: 64 })
  for (const host of ['a', 'b']) await group.startNode(host, { host, zone: 'one' })
  await group.untilSettled()
  const [onA] = await Promise.all(
    ['a', 'b'].map(host => group.join(`on-${host}`, { member: { host, zone: 'one' } }))
  )
  await group.untilShares(['on-a', 'on-b'], [32, 32])
  const keys = await fill(group, group.cache('a'), 'k', 1000)
  await group.rest()
  const shardsOf = (some: readonly string[]) =>
    new Set(some.map(it => group.cache('a').shardOf(it)))
  const isOnA = (shard: number): boolean => group.replicas(shard).includes('a')
  const [held, near] = [keys, onA?.keys ?? []].map(some => [...shardsOf(some)].filter(isOnA).length)
  t.is(near, Math.min(32, held ?? 0))
})

test('members that begin side by side begin at the earlier time (SPEC C23)', async t => {
  const group = await Members.start(t)
  for (const name of ['m1', 'm2']) await group.client(name)
  await group.rest(1000)
  for (const name of ['m1', 'm2']) for (const node of 'ab') group.network.partition(name, node)
  await group.join('m1', { from: 'latest' })
  await group.rest(100)
  const keys = await group.write('k')
  await group.rest(100)
  await group.join('m2', { from: 'latest' })
  await group.rest(1000)
  group.network.heal()
  await group.rest(15_000)
  t.deepEqual([...new Set(group.delivered)], keys)
})

for (const roundTripMs of [600, 2000]) {
  test(`members at ${roundTripMs} ms from the nodes stay together (SPEC C24)`, async t => {
    const group = await Members.start(t)
    for (const name of ['m1', 'm2']) await group.client(name)
    group.network.setFaults({ delayMs: [roundTripMs / 2, roundTripMs / 2] })
    await group.join('m1', { from: 'latest' })
    const writing = group.cache('a').putMany([['k', { n: 1 }]], { ack: 'buffered' })
    await group.rest(300)
    await group.join('m2', { from: 'latest' })
    await group.time.wait(writing)
    await group.untilShares(['m1', 'm2'], [8, 8])
    group.network.partition('m1', group.coordinator)
    await group.rest(2000)
    group.network.heal()
    group.network.setFaults({ delayMs: [roundTripMs / 2, roundTripMs / 2] })
    await group.rest(20_000)
    const { length } = group.events
    await group.rest(20_000)
    t.deepEqual([group.lostSince(length), [...new Set(group.delivered)]], [0, ['k']])
    await group.untilShares(['m1', 'm2'], [8, 8])
  })
}

test('a member of a quiet shard finds a start that another has committed (SPEC C25)', async t => {
  const group = await Members.start(t)
  const keys = await group.write('k')
  await group.join('m1')
  await group.rest(5000)
  // As from a member that was cut off, and has died since.
  const [shard, { caches }] = [3, group.insides.get('a') as { caches: Caches }]
  const cursors: Array<[number, Uint8Array]> = [[shard, encodeCursor(startOf(shard, 1))]]
  const shape = { shards: 16, groups: 8 }
  const request = { cache: CACHE, shape, consumerGroup: 'g', cursors }
  await group.time.wait(caches.requests.ask(group.replicas(shard)[0] as string, 'commit', request))
  await group.rest(6000)
  const again = keys.filter(key => group.cache('a').shardOf(key) === shard)
  t.deepEqual(group.delivered, [...keys, ...again].sort())
})
