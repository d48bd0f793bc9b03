/** How late a reader may be, and what one silent process costs the others. */
import test from 'ava'
import { startCluster } from '../support/cluster.js'

const HEARTBEAT_MS = 500
const FAILURE_TIMEOUT_MS = 3000
const KEYS = Array.from({ length: 32 }, (_, i) => `k${i}`)

test('a write whose message was lost is read two heartbeats later (SPEC R27)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 2 })
  const { time, network } = cluster
  const [a, b] = [cluster.cache('a'), cluster.cache('b')]
  for (const key of KEYS.slice(0, 12)) {
    await time.advance(137) // each time at another point between two heartbeats
    network.partition('a', 'b', 'one-way')
    await time.wait(a.put(key, { n: 1 }, { ack: 'buffered' }))
    await time.advance(60)
    network.heal()
    t.false(await time.wait(b.has(key)), 'the message was lost')
    await time.advance(2 * HEARTBEAT_MS)
    t.true(await time.wait(b.has(key)), key)
  }
})

test('a silent replica fails no call, and delays none once it is missed (SPEC K8)', async t => {
  const cluster = await startCluster(t, ['a', 'b', 'c'], { replicas: 2 })
  const { time, network } = cluster
  const client = await cluster.client('far')
  const calls = async (): Promise<number> => {
    const beganMs = time.nowMs
    await time.wait(Promise.all(KEYS.flatMap(key => [client.put(key, { n: 1 }), client.get(key)])))
    return time.nowMs - beganMs
  }
  await calls()
  network.partition('a', ['b', 'c', 'far'])
  t.true(await calls() <= FAILURE_TIMEOUT_MS + HEARTBEAT_MS)
  await time.advance(FAILURE_TIMEOUT_MS)
  t.true(await calls() < HEARTBEAT_MS / 10)
})
