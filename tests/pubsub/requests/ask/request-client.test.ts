/** Asking the replicas of a placement group in turn, and what is reported when none can answer. */
import test, { type ExecutionContext } from 'ava'
import { UnavailableError } from '../../../../engine/errors.js'
import { ClientRequests, LOST } from '../../../support/client-requests.js'
import { startCluster } from '../../../support/cluster.js'
import { read } from '../../cursors/reading.js'

/** A client of two replicas that have one record. */
async function open (t: ExecutionContext) {
  const timing = { requestTimeoutMs: 1000 }
  const cluster = await startCluster(t, ['a', 'b'], { seed: 1, shards: 1, groups: 1, timing })
  const { time } = cluster
  const cache = await cluster.client('reader')
  await time.wait(cache.put('k', { n: 1 }))
  const scan = async (timeoutMs: number): Promise<string[]> =>
    (await time.wait(Array.fromAsync(cache.scan({ timeoutMs })))).map(({ key }) => key)
  return { cluster, time, cache, requests: new ClientRequests(cluster, 'reader'), scan }
}

test('why the replicas cannot answer is reported when the time is up (SPEC K5)', async t => {
  const { requests, scan } = await open(t)
  const error = new UnavailableError('it waits for c, which held placement group 0')
  requests.fateOf = () => requests.of('scan').length === 1 ? { error } : LOST
  t.like(await t.throwsAsync(scan(400)), { code: 'UNAVAILABLE', message: error.message })
})

test('where none answers, the whole time is reported (SPEC K5)', async t => {
  const { requests, scan } = await open(t)
  requests.fateOf = () => LOST
  const error = await t.throwsAsync(scan(400), {
    message: /^scan request to (a, b|b, a): no answer within 400 ms$/
  })
  t.like(error, { code: 'TIMEOUT', changed: 'no' })
})

test('what an earlier attempt may have changed is not denied by a later one (SPEC K5)', async t => {
  const { cluster, time, cache, requests } = await open(t)
  await read(cluster, cache, {})
  const error = new UnavailableError('is closing')
  requests.fateOf = ({ op }) => {
    if (op !== 'pause') return undefined
    return requests.of('pause').length === 1 ? LOST : { error }
  }
  const pausing = time.wait(cache.pauseGroup('g', { timeoutMs: 400 }))
  t.like(await t.throwsAsync(pausing), { code: 'UNAVAILABLE', changed: 'maybe' })
  t.true(requests.of('pause').length > 1)
})

test('replicas are asked every half second, however long none could answer (SPEC K5)', async t => {
  const { time, requests, scan } = await open(t)
  const readyMs = time.nowMs + 42_000
  const error = new UnavailableError('is not ready')
  requests.fateOf = () => time.nowMs < readyMs ? { error } : undefined
  t.deepEqual(await scan(60_000), ['k'])
  t.true(time.nowMs < readyMs + 1000)
})

test('a lost request costs one attempt, and a slow answer comes at last (SPEC K5)', async t => {
  const { time, requests, scan } = await open(t)
  const beganMs = time.nowMs
  requests.fateOf = () => requests.of('scan').length <= 2 ? LOST : undefined
  t.deepEqual(await scan(60_000), ['k'])
  t.true(time.nowMs - beganMs < 2500)
  requests.fateOf = () => ({ delayMs: 3000 })
  t.deepEqual(await scan(60_000), ['k'])
})
