/** The consumers of one process share their watch, and take turns to ask. */
import test, { type ExecutionContext } from 'ava'
import { pause } from '../../../engine/async/timers.js'
import { limits, limitsWith } from '../../../engine/limits.js'
import { startCluster } from '../../support/cluster.js'
import { RequestSlots, POLL_SLOT_MS } from '../../../pubsub/pacing.js'
import { AwaitedNodes } from '../../../pubsub/client/request-client.js'
import type { Transport } from '../../../replication/transport/transport.js'
import { VirtualTime } from '../../support/virtual-time.js'

const MANY = 100

async function idleConsumers (t: ExecutionContext, delayMs = 1) {
  const cluster = await startCluster(t, ['a'], {
    shards: 2,
    groups: 2,
    replicas: 1,
    faults: { delayMs: [delayMs, delayMs] }
  })
  const cache = await cluster.client('r')
  const transport = cluster.transports.get('r') as Transport
  const [subscribe, publish] = [transport.subscribe.bind(transport),
    transport.publish.bind(transport)]
  const seen = { subscriptions: 0, sentMs: [] as number[], losesHints: false }
  transport.subscribe = (pattern, take) => {
    seen.subscriptions++
    return subscribe(pattern, message => seen.losesHints ? undefined : take(message))
  }
  const all = Array.from({ length: MANY }, (_, n) => cache.consume({ group: `g${n}` }))
  const next = all.map(async batches => (await batches.next()).value?.changes[0]?.key)
  await cluster.time.advance(10_000)
  transport.publish = (...message) => {
    if (Buffer.from(message[1]).includes('poll')) seen.sentMs.push(cluster.time.nowMs)
    return publish(...message)
  }
  const put = () => cluster.time.wait(cluster.cache('a').put('k', { n: 1 }))
  return { time: cluster.time, seen, all, next, put }
}

test('one subscription wakes all consumers, and few ask at once (SPEC C20)', async t => {
  const { time, seen, next, put } = await idleConsumers(t)
  await put()
  t.deepEqual(await time.wait(Promise.all(next)), Array(MANY).fill('k'))
  t.is(seen.subscriptions, 1)
  t.is(seen.sentMs.filter(atMs => atMs === seen.sentMs[0]).length, limits.maxAskingConsumers)
})

test('consumers that had settled find a change whose hint was lost (SPEC C6, C20)', async t => {
  const { time, seen, all, next, put } = await idleConsumers(t)
  await time.wait(Promise.resolve(all[0]?.return()))
  seen.losesHints = true
  await put()
  t.deepEqual(await time.wait(Promise.all(next.slice(1))), Array(MANY - 1).fill('k'))
})

test('neither a silent replica nor a consumer that ends keeps a slot (SPEC C20)', async t => {
  const time = new VirtualTime(1)
  const one = limitsWith({ maxAskingConsumers: 1 })
  const slots = new RequestSlots({
    ports: time.ports('r'),
    limits: one,
    requests: { farthestRoundTripMs: 0, awaited: new AwaitedNodes(time.ports('r').clock) },
    consumers: { size: 3 }
  })
  const [staying, ending] = [new AbortController(), new AbortController()]
  void slots.run(staying.signal, () => new Promise(() => {}))
  const ended = slots.run(ending.signal, () => Promise.resolve())
  const last = slots.run(staying.signal, () => Promise.resolve(time.nowMs))
  ending.abort()
  await t.throwsAsync(ended, { code: 'ABORTED' })
  t.is(await time.wait(last), POLL_SLOT_MS)
})

test('over a long link more consumers ask at once (SPEC C20)', async t => {
  const { time, seen, next, put } = await idleConsumers(t, 40)
  await put()
  await time.wait(Promise.all(next))
  t.is(seen.sentMs.filter(atMs => atMs === seen.sentMs[0]).length, MANY)
})

test('a consumer that waits to compare its digests is not idle (SPEC C20)', async t => {
  const one = limitsWith({ maxAskingConsumers: 1, maxFarAskingConsumers: 1 })
  const cluster = await startCluster(t, ['a'], { shards: 1, groups: 1, replicas: 1, limits: one })
  const { time, transports, network } = cluster
  const cache = await cluster.client('r')
  const transport = transports.get('r') as Transport
  transport.subscribe = () => ({ close () {} }) // all hints are lost
  const all = Array.from(
    { length: MANY },
    (_, n) => cache.consume({ group: `g${n}`, stopWhenIdleMs: 4000 })
  )
  const ended = Promise.all(all.map(async batches => (await batches.next()).done))
  await time.advance(1000)
  network.setFaults({ delayMs: [40, 40] })
  await time.wait(cluster.cache('a').put('k', { n: 1 }))
  t.deepEqual(await time.wait(ended), Array(MANY).fill(false))
})

// Each lease ran out, and so ever more requests went to a node that was slow already.
test('no further consumer asks a slow replica, unless another is silent (SPEC C20)', async t => {
  for (const hasSilent of [false, true]) {
    const time = new VirtualTime(1)
    const ports = time.ports('r')
    const awaited = new AwaitedNodes(ports.clock)
    const slots = new RequestSlots({
      ports,
      limits: limitsWith({ maxAskingConsumers: 4 }),
      requests: { farthestRoundTripMs: 0, awaited },
      consumers: { size: 40 }
    })
    if (hasSilent) awaited.asked('silent')
    let [asking, most, freeMs] = [0, 0, 0]
    const ask = async (): Promise<void> => {
      const ended = awaited.asked('slow')
      most = Math.max(most, ++asking)
      freeMs = Math.max(freeMs, time.nowMs) + POLL_SLOT_MS * 0.6
      await pause(ports.timers, freeMs - time.nowMs)
      asking--
      ended(true)
    }
    const { signal } = new AbortController()
    await time.wait(Promise.all(Array.from({ length: 40 }, () => slots.run(signal, ask))))
    t.is(most > 4, hasSilent)
  }
})
