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
  const peers = { confirmed () {}, forgetPeer () {}, hasDisk: (node: string) => node !== 'memory' }
  const acks = new Acks(
    {
      ports: time.ports('node'),
      limits,
      shape: { shards: 4, groups: 2, replicas: 3 },
      membership: { pace: { failureTimeoutMs: 3000 } }
    } as never,
    {
      peers,
      gate: { isOpen: true },
      persister: { synced: async () => {} },
      remembered () {}
    } as never
  )
  /** As a flush does. */
  const publish = (sequence: number, isLogged = ALL): void => {
    for (const { group } of [...acks.wanted(isLogged)]) acks.published(group, sequence)
  }
  const settled: string[] = []
  const wait = (name: string, group: number, concern: WriteConcern, timeoutMs = 1000): void => {
    acks.stored(group, group, concern, timeoutMs).then(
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
  return { time, acks, wait, take, publish }
}

test('one confirmation of a later batch serves every writer before it, and none after', async t => {
  const { acks, wait, take, publish } = open()
  wait('first', 0, 2)
  publish(1)
  wait('second', 0, 2)
  publish(2)
  wait('third', 0, 2)
  publish(3)
  wait('unpublished', 0, 2)
  t.deepEqual([...acks.wanted(ALL)], [{ group: 0, isDue: true }])
  acks.confirm('b', 0, 2)
  t.deepEqual(await take(), ['first done', 'second done'])
  acks.confirm('b', 0, 9)
  t.deepEqual(await take(), ['third done'])
  acks.close()
  t.deepEqual(await take(), ['unpublished WRITE_CONCERN 0'])
})

test('a replica without a disk counts, unless the writer asks for disks', async t => {
  const { acks, wait, take, publish } = open()
  wait('any', 0, 2)
  wait('disks', 0, { durable: 2 })
  wait('all disks', 0, { durable: 'all' })
  publish(1)
  acks.confirm('memory', 0, 1)
  t.deepEqual(await take(), ['any done'])
  acks.confirm('b', 0, 1)
  t.deepEqual(await take(), ['disks done'])
  acks.close()
  t.deepEqual(await take(), ['all disks WRITE_CONCERN 2'])
})

test('the same receiver counts once, whatever it repeats, and other groups do not', async t => {
  const { acks, wait, take, time, publish } = open()
  wait('w', 0, 3)
  publish(1)
  acks.confirm('b', 0, 1)
  acks.confirm('b', 0, 1)
  acks.confirm('c', 1, 1)
  acks.confirm('c', 0, 0)
  t.deepEqual(await take(), [])
  await time.advance(1000)
  t.deepEqual(await take(), ['w WRITE_CONCERN 2'])
  acks.confirm('c', 0, 1)
  t.deepEqual(await take(), [])
  t.is(time.pending('node'), 0)
})

test('waiters are bounded, and whoever left frees capacity', async t => {
  const { acks, time, publish } = open()
  const waiting = Array.from(
    { length: limits.maxAckWaiters },
    () => acks.stored(0, 0, 2, 10).catch(() => {})
  )
  t.throws(() => acks.assertCapacity(), { code: 'TOO_BUSY' })
  publish(1)
  acks.confirm('b', 0, 1)
  await time.wait(Promise.all(waiting))
  t.notThrows(() => acks.assertCapacity())
})

test('a confirmation that got lost is asked for again (SPEC K1)', async t => {
  const { time, acks, wait, take, publish } = open()
  wait('w', 0, 2)
  const asked = () => [...acks.wanted(ALL)].map(({ isDue }) => isDue)
  t.deepEqual(asked(), [true])
  publish(1)
  t.deepEqual(asked(), [false], 'with the next batch')
  await time.advance(600)
  t.deepEqual(asked(), [true], 'with an empty one, where there is none')
  t.deepEqual(asked(), [false])
  acks.confirm('b', 0, 1)
  t.deepEqual(await take(), ['w done'])
  t.deepEqual(asked(), [])
})

test('a writer waits for the batch that has its shard, and others go on', async t => {
  const { acks, wait, take, publish } = open()
  wait('w', 0, 2)
  t.deepEqual([...acks.wanted(() => false)], [])
  publish(1, () => false)
  acks.confirm('b', 0, 1)
  t.deepEqual(await take(), [])
  publish(2)
  acks.confirm('b', 0, 2)
  t.deepEqual(await take(), ['w done'])
})

test('a replica that has died since it confirmed counts only if it had a disk', async t => {
  const { acks, wait, take, publish } = open()
  wait('w', 0, 'all')
  publish(1)
  acks.confirm('memory', 0, 1)
  acks.forgetPeer('memory', false)
  acks.confirm('b', 0, 1)
  acks.forgetPeer('b', true)
  t.deepEqual(await take(), [])
  acks.confirm('c', 0, 1)
  t.deepEqual(await take(), ['w done'])
})

test('no write to a shard that was found damaged is confirmed any more (SPEC S20)', async t => {
  const { acks, wait, take, publish } = open()
  wait('lost', 0, 2)
  publish(1)
  acks.damaged(0, 2)
  t.deepEqual(await take(), [])
  acks.damaged(0, 0)
  acks.confirm('b', 0, 1)
  t.deepEqual(await take(), ['lost STORE undefined'])
})
