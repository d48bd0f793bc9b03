/** Acks: who is told when, what was reached, and what is bounded. */
import test from 'ava'
import type { WriteConcernError } from '../../../engine/errors.js'
import { limits } from '../../../engine/limits.js'
import { Acks } from '../../../replication/deltas/acks.js'
import type { WriteConcern } from '../../../replication/deltas/write-concern.js'
import { VirtualTime } from '../../support/virtual-time.js'

/** Every shard is logged. */
const ALL = () => true

function open () {
  const time = new VirtualTime(1)
  const acks = new Acks({
    ports: time.ports('node'),
    limits,
    shape: { shards: 4, groups: 2, replicas: 3 }
  })
  const settled: string[] = []
  const wait = (name: string, group: number, concern: WriteConcern, timeoutMs = 1000): void => {
    acks.confirmed(group, group, concern, timeoutMs).then(
      () => settled.push(`${name} done`),
      (error: unknown) => {
        const { code, reached } = error as WriteConcernError
        settled.push(`${name} ${code} ${reached}`)
      }
    )
  }
  const take = async (): Promise<string[]> => {
    await time.advance(0)
    return settled.splice(0)
  }
  return { time, acks, wait, take }
}

test('one confirmation of a later batch serves every writer before it, and none after', async t => {
  const { acks, wait, take } = open()
  wait('first', 0, 2)
  acks.published(0, 1, ALL)
  wait('second', 0, 2)
  acks.published(0, 2, ALL)
  wait('third', 0, 2)
  acks.published(0, 3, ALL)
  wait('unpublished', 0, 2)
  t.deepEqual([...acks.wanted(ALL)], [{ group: 0, isDurable: false, isDue: true }])
  acks.confirm('b', 0, 2, false)
  t.deepEqual(await take(), ['first done', 'second done'])
  acks.confirm('b', 0, 9, false)
  t.deepEqual(await take(), ['third done'])
  acks.close()
  t.deepEqual(await take(), ['unpublished WRITE_CONCERN 1'])
})

test('stores alone serve a writer who waits for stores, and the others too', async t => {
  const { acks, wait, take } = open()
  wait('memory', 0, 2)
  wait('stores', 0, { durable: 2 })
  wait('all stores', 0, { durable: 'all' })
  t.deepEqual([...acks.wanted(ALL)], [{ group: 0, isDurable: true, isDue: true }])
  acks.published(0, 1, ALL)
  acks.confirm('b', 0, 1, false)
  t.deepEqual(await take(), ['memory done'])
  acks.confirm('b', 0, 1, true)
  t.deepEqual(await take(), ['stores done'])
  acks.confirm('c', 0, 1, false)
  t.deepEqual(await take(), [])
  acks.close()
  t.deepEqual(await take(), ['all stores WRITE_CONCERN 2'])
})

test('the same receiver counts once, whatever it repeats, and other groups do not', async t => {
  const { acks, wait, take, time } = open()
  wait('w', 0, 3)
  acks.published(0, 1, ALL)
  acks.confirm('b', 0, 1, false)
  acks.confirm('b', 0, 1, false)
  acks.confirm('c', 1, 1, false)
  acks.confirm('c', 0, 0, false)
  t.deepEqual(await take(), [])
  await time.advance(1000)
  t.deepEqual(await take(), ['w WRITE_CONCERN 2'])
  acks.confirm('c', 0, 1, false)
  t.deepEqual(await take(), [])
  t.is(time.pending('node'), 0)
})

test('waiters are bounded, and whoever left makes room', async t => {
  const { acks, time } = open()
  const waiting = Array.from(
    { length: limits.maxAckWaiters },
    () => acks.confirmed(0, 0, 2, 10).catch(() => {})
  )
  t.throws(() => acks.assertRoom(), { code: 'TOO_BUSY' })
  await t.throwsAsync(acks.confirmed(0, 0, 2, 10), { code: 'TOO_BUSY' })
  acks.published(0, 1, ALL)
  acks.confirm('b', 0, 1, false)
  await time.wait(Promise.all(waiting))
  t.notThrows(() => acks.assertRoom())
})

test('a confirmation that got lost is asked for again (SPEC K1)', async t => {
  const { time, acks, wait, take } = open()
  wait('w', 0, 2)
  const asked = () => [...acks.wanted(ALL)].map(({ isDue }) => isDue)
  t.deepEqual(asked(), [true])
  acks.published(0, 1, ALL)
  t.deepEqual(asked(), [false], 'with the next batch')
  await time.advance(600)
  t.deepEqual(asked(), [true], 'with an empty one, where there is none')
  t.deepEqual(asked(), [false])
  acks.confirm('b', 0, 1, false)
  t.deepEqual(await take(), ['w done'])
  t.deepEqual(asked(), [])
})

test('a writer waits for the batch that has its shard, and others go on', async t => {
  const { acks, wait, take } = open()
  wait('w', 0, 2)
  t.deepEqual([...acks.wanted(() => false)], [])
  acks.published(0, 1, () => false)
  acks.confirm('b', 0, 1, false)
  t.deepEqual(await take(), [])
  acks.published(0, 2, ALL)
  acks.confirm('b', 0, 2, false)
  t.deepEqual(await take(), ['w done'])
})

test('a replica that has died since it confirmed counts no more, a store does', async t => {
  const { acks, wait, take } = open()
  wait('memory', 0, 'all')
  wait('stores', 0, { durable: 'all' })
  acks.published(0, 1, ALL)
  acks.confirm('b', 0, 1, true)
  acks.forgetPeer('b')
  acks.confirm('c', 0, 1, true)
  t.deepEqual(await take(), ['stores done'])
  acks.confirm('b', 0, 1, false)
  t.deepEqual(await take(), ['memory done'])
})

test('no write to a shard that was found damaged is confirmed any more (SPEC S20)', async t => {
  const { acks, wait, take } = open()
  wait('lost', 0, 2)
  acks.published(0, 1, ALL)
  acks.damaged(0, 2)
  t.deepEqual(await take(), [])
  acks.damaged(0, 0)
  acks.confirm('b', 0, 1, true)
  t.deepEqual(await take(), ['lost STORE undefined'])
})
