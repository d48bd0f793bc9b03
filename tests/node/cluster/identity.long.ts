/**
 * Operations that several replicas take, because the answer of the first is lost: each is one
 * operation, wherever and whenever its copies are taken (SPEC E9, E16, E18).
 */
import test from 'ava'
import type { Cache } from '../../../index.js'
import type { Transport } from '../../../replication/transport/transport.js'
import { startCluster, type Cluster } from '../../support/cluster.js'

const KEYS = Array.from({ length: 20 }, (_, i) => `k${i}`)
type Call = (cache: Cache, key: string) => Promise<unknown>

/**
 * Each replica takes the operations, and the answer of the first is lost. Then they are taken back,
 * where only the second one hears of it, and the first goes on.
 */
async function takenTwice (cluster: Cluster, operate: Call, takeBack: Call): Promise<Cache> {
  const { time, network } = cluster
  const client = await cluster.client('far')
  // Both sides of the shared record have a history.
  await time.wait(Promise.all(KEYS.map(key => client.put(key, { n: 1 }, { ack: 'all' }))))
  await time.wait(Promise.all(KEYS.map(key => client.delete(key, { ack: 'all' }))))
  for (const [first, second] of [['a', 'b'], ['b', 'a']] as const) {
    network.partition(first, 'far', 'one-way')
    network.partition('a', 'b')
    await time.wait(Promise.all(KEYS.map(key => operate(client, key))), 'operations')
    await time.wait(
      Promise.all(
        KEYS.map(key => takeBack(cluster.cache(second), key))
      ),
      'to take them back'
    )
    network.heal()
    await time.advance(20_000)
    await cluster.untilSettled()
  }
  return client
}

test('an element that was added at two replicas and removed at one does not come back', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { timing: { failureTimeoutMs: 60_000 } })
  const client = await takenTwice(
    cluster,
    (cache, key) => cache.addToSet(key, 'tags', 'x', { ack: 'buffered', timeoutMs: 10_000 }),
    (cache, key) => cache.removeFromSet(key, 'tags', 'x')
  )
  const left = await cluster.time.wait(client.getMany(KEYS))
  t.deepEqual(left.filter(record => record !== undefined), [])
})

/**
 * A client whose clock is ahead removes an element, and one node does not get its messages. Another
 * client adds the element again, and then the messages arrive.
 */
test('an element that is added again stays, however late a copy of its removal comes', async t => {
  const cluster = await startCluster(t, ['a', 'b'])
  const { time } = cluster
  time.setWrong('fast', 50_000)
  const [fast, right] = [await cluster.client('fast'), await cluster.client('right')]
  const transport = cluster.transports.get('fast') as Transport
  const publish = transport.publish.bind(transport)
  for (
    const [name, adder, heardMs] of [['none', null, 0], ['right', right, 0], ['fast', fast,
      1000]] as const
  ) {
    const each = (call: (key: string) => Promise<unknown>): Promise<unknown> =>
      time.wait(Promise.all(KEYS.map(key => call(`${key} ${name}`))))
    if (adder !== null) await each(key => adder.addToSet(key, 'tags', 'x', { ack: 'all' }))
    const late: Array<() => boolean> = []
    transport.publish = (...message) => {
      if (!message[0].endsWith('.w.a')) return publish(...message)
      late.push(() => publish(...message))
      return true
    }
    await each(key => fast.removeFromSet(key, 'tags', 'x', { ack: 'buffered', timeoutMs: 10_000 }))
    await time.advance(heardMs)
    await each(key => right.addToSet(key, 'tags', 'x'))
    transport.publish = publish
    t.true(late.length > 0 && late.every(arrive => arrive()))
    await time.advance(2000)
    const records = await time.wait(right.getMany(KEYS.map(key => `${key} ${name}`)))
    t.deepEqual(records, KEYS.map(() => ({ tags: ['x'] })), name)
  }
})
