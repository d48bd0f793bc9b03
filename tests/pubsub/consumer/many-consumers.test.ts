/** The consumers of one process share their watch, and take turns to ask. */
import test, { type ExecutionContext } from 'ava'
import { limits, limitsWith } from '../../../engine/limits.js'
import { Topology } from '../../../engine/topology/topology.js'
import { CACHE, startCluster } from '../../support/cluster.js'
import { POLL_SLOT_MS } from '../../../pubsub/pacing.js'
import type { Transport } from '../../../replication/transport/transport.js'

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

/**
 * Idle consumers with this many slots, and a write at node a that wakes them. Node b answers no
 * read. The test decides when each poll is sent.
 */
async function woken (t: ExecutionContext, consumers: number, slots: number) {
  const shape = { shards: 8, groups: 8 }
  const few = limitsWith({ maxAskingConsumers: slots, maxFarAskingConsumers: slots })
  const cluster = await startCluster(t, ['a', 'b'], { seed: 1, ...shape, replicas: 1, limits: few })
  const keyAt = (node: string): string => {
    const [held] = cluster.node(node).status().caches[CACHE]?.held ?? []
    let i = 0
    while (new Topology(shape).groupOfKey(`k${i}`) !== held?.group) i++
    return `k${i}`
  }
  const cache = await cluster.client('r')
  const all = Array.from({ length: consumers }, (_, n) => cache.consume({ group: `g${n}` }))
  const next = all.map(async batches => (await batches.next()).done === false)
  await cluster.time.advance(5000)
  const transport = cluster.transports.get('r') as Transport
  const publish = transport.publish.bind(transport)
  const polls = { onSent: (send: () => void): void => send() }
  transport.publish = (subject, bytes, replyTo) => {
    const text = Buffer.from(bytes)
    if (text.includes('poll')) polls.onSent(() => publish(subject, bytes, replyTo))
    else if (!subject.endsWith('.q.b')) return publish(subject, bytes, replyTo)
    return true
  }
  return {
    time: cluster.time,
    all,
    next,
    polls,
    wake: () => cluster.time.wait(cluster.cache('a').put(keyAt('a'), { n: 1 })),
    askSilentNode: () => void cache.get(keyAt('b')).catch(() => {})
  }
}

test('neither a lost poll nor a consumer that ends keeps a slot (SPEC C20)', async t => {
  const { time, all, next, polls, wake } = await woken(t, 3, 1)
  const sentMs: number[] = []
  polls.onSent = send => {
    if (sentMs.push(time.nowMs) > 1) send()
  }
  await wake()
  await time.until(() => sentMs.length > 0, 'the first poll')
  void all[1]?.return()
  t.true(await time.wait(Promise.resolve(next[2])))
  t.deepEqual(sentMs.map(atMs => Math.round(atMs - (sentMs[0] ?? 0))), [0, POLL_SLOT_MS])
})

// If slots expired while a slow node answers, it would get ever more requests.
test('no further consumer asks a slow replica, unless another is silent (SPEC C20)', async t => {
  const slots = 4
  for (const hasSilent of [false, true]) {
    const { time, next, polls, wake, askSilentNode } = await woken(t, 20, slots)
    const { timers } = time.ports('queue')
    let [queued, most, freeMs] = [0, 0, 0]
    polls.onSent = send => {
      most = Math.max(most, ++queued)
      freeMs = Math.max(freeMs, time.nowMs) + POLL_SLOT_MS * 0.6
      timers.after(freeMs - time.nowMs, () => {
        queued--
        send()
      })
    }
    if (hasSilent) askSilentNode()
    await wake()
    await time.wait(Promise.all(next))
    t.is(most > slots, hasSilent)
  }
})
