/** Requesters and responders, each in a process of its own. All times are virtual. */
import test, { type ExecutionContext } from 'ava'
import { Requester, Responder, type Respond } from '../../../connectors/index.js'
import { pause } from '../../../engine/async/timers.js'
import { Cluster } from '../../support/cluster.js'
import { numbersBelow, through } from '../common/pipelines.js'

async function open (t: ExecutionContext) {
  const cluster = new Cluster(t)
  const caches = { asked: { shards: 8, replicas: 2 }, answered: { shards: 8, replicas: 2 } }
  await Promise.all(['a', 'b'].map(name => cluster.startNode(name, { caches })))
  const cachesOf = async (name: string) => {
    const client = await cluster.connect(name)
    return { requests: client.cache('asked'), responses: client.cache('answered') }
  }
  return {
    cluster,
    time: cluster.time,
    sleep: (ms: number) => pause(cluster.time.ports('test').timers, ms),
    requester: async (name: string, as = name) => new Requester(await cachesOf(name), { name: as }),
    responder: async (name: string, respond: Respond, options = {}) =>
      new Responder(await cachesOf(name), options, respond)
  }
}

test('two requesters are given their own answers by two responders (SPEC P9)', async t => {
  const { time, requester, responder } = await open(t)
  const responders = [await responder('r1', it => it), await responder('r2', it => it)]
  await time.advance(3000)
  const asking = [await requester('q'), await requester('q1')].map(async (it, by) => {
    const requests = numbersBelow(100).map(n => ({ by, n }))
    t.deepEqual(
      await through(requests, it.stream()),
      requests.map(request => ({ request, response: request }))
    )
  })
  await time.wait(Promise.all(asking))
  const answered = responders.map(({ counts }) => counts.answered)
  t.true(answered.every(count => count > 0))
  t.is(answered.reduce((a, b) => a + b), 200)
})

test('a repeat of an id calls no function, also from the next process (SPEC P9)', async t => {
  const { time, requester, responder } = await open(t)
  let calls = 0
  await responder('r', ({ fails }) => fails === true ? Promise.reject(new Error('no')) : ++calls)
  for (const name of ['q1', 'q2']) {
    const it = await requester(name, 'shop')
    t.deepEqual(await time.wait(Promise.all([1, 2].map(() => it.request({ n: 1 }, { id: 'x' })))), [
      1,
      1
    ])
    await t.throwsAsync(time.wait(it.request({ fails: true })), { code: 'RESPONDER_FAILED' })
  }
})

test('a late answer is counted, and an expired request is not begun (SPEC P9)', async t => {
  const { time, sleep, requester, responder } = await open(t)
  const it = await requester('q')
  const timesOut = (n: number) =>
    t.throwsAsync(time.wait(it.request({ n }, { timeoutMs: 800 })), { code: 'TIMEOUT' })
  await timesOut(1)
  const slow = await responder('r', () => sleep(2000).then(() => 'late'))
  await time.advance(3000)
  await timesOut(2)
  await time.advance(5000)
  t.like(it.counts, { timedOut: 2, late: 1, inFlight: 0 })
  t.is(slow.counts.answered, 1)
})

test('a request outlasts the death of its responder and of a node (SPEC P9)', async t => {
  const { cluster, time, requester, responder } = await open(t)
  let isCalled = false
  await responder('r1', () => new Promise(() => isCalled = true))
  const answer = (await requester('q')).request({ n: 1 }, { timeoutMs: 60_000 })
  await time.until(() => isCalled, 'the call')
  for (const name of ['r1', 'a']) cluster.kill(name)
  await responder('r2', () => 'second')
  t.is(await time.wait(answer), 'second')
})

test('requests that wait end with their requester', async t => {
  const { time, requester } = await open(t)
  const it = await requester('q')
  const ended = t.throwsAsync(it.request({ n: 1 }), { code: 'CLOSED' })
  await time.wait(Promise.all([it.close(), ended]))
})

test('a long call that was made twice leaves the first answer (SPEC P9)', async t => {
  const { time, sleep, requester, responder } = await open(t)
  await responder('r1', () => sleep(6000).then(() => 'first'), { member: { handOverMs: 3000 } })
  const it = await requester('q')
  const ask = () =>
    Promise.all(numbersBelow(20).map(n => it.request({ n }, { id: `${n}`, timeoutMs: 30_000 })))
  const asked = ask()
  await time.advance(1500)
  const second = await responder('r2', () => sleep(6000).then(() => 'second'))
  const answers = await time.wait(asked)
  await time.advance(15_000)
  t.true(second.counts.answered > 0)
  t.deepEqual(await time.wait(ask()), answers)
})

test('a request that has expired behind others is not begun (SPEC P9)', async t => {
  const { time, sleep, requester, responder } = await open(t)
  const busy = await responder('r', () => sleep(3000).then(() => 1))
  await time.advance(2000)
  const it = await requester('q')
  await time.wait(
    Promise.allSettled(numbersBelow(200).map(n => it.request({ n }, { timeoutMs: 900 })))
  )
  await time.advance(20_000)
  t.is(busy.counts.answered, 64)
})

test('a responder that was cut off leaves the answer of the next one (SPEC P9)', async t => {
  const { cluster: { network }, time, sleep, requester, responder } = await open(t)
  let isCalled = false
  await responder('r1', () => {
    network.partition(['r1'], ['a', 'b', 'q', 'r2'])
    isCalled = true
    return sleep(200).then(() => 'cut off')
  })
  const it = await requester('q')
  const ask = () => it.request({ n: 1 }, { id: 'x', timeoutMs: 30_000 })
  const first = ask()
  await time.until(() => isCalled, 'the call')
  await responder('r2', () => 'next')
  t.is(await time.wait(first), 'next')
  await time.advance(15_000)
  network.heal()
  await time.advance(60_000)
  t.is(await time.wait(ask()), 'next')
})

test('a stream that is destroyed repeats its requests no more (SPEC P9)', async t => {
  const { time, requester } = await open(t)
  const asking = await requester('q')
  const stream = asking.stream()
  for (const n of numbersBelow(100)) stream.write({ n })
  await time.advance(100)
  t.like(asking.counts, { inFlight: 100 })
  stream.destroy()
  await time.advance(2500)
  t.like(asking.counts, { inFlight: 0, repeated: 0 })
})
