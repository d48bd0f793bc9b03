/** A delete whose message is lost, and which later writes of its process pass. */
import test, { type ExecutionContext } from 'ava'
import { intervals } from '../../../engine/timing.js'
import type { Cache, MillpondError } from '../../../index.js'
import { OwnStamps } from '../../../replication/writes/passing.js'
import { startCluster } from '../../support/cluster.js'

type Step = (cache: Cache, nowMs: number) => Promise<unknown>

async function passed (t: ExecutionContext, aheadMs: number, before: Step, after: Step) {
  const cluster = await startCluster(t, ['a'], { replicas: 1, expect: ['write-failed'] })
  const { time, network } = cluster
  time.setWrong('other', aheadMs)
  const [own, other] = [await cluster.client('own'), await cluster.client('other')]
  await time.wait(before(other, time.wallMs()))
  await time.advance(5)
  network.setFaults({ loss: 1 })
  const deleted = own.delete('k').then(
    () => 'taken',
    (error: unknown) => (error as MillpondError).code
  )
  await time.advance(5)
  const later = after(own, time.wallMs())
  await time.advance(intervals.maxKeptBackMs - 10)
  network.setFaults({ loss: 0 })
  await time.wait(later)
  return [await time.wait(deleted), await time.wait(own.get('k'))]
}

const BEFORE: Record<string, Step> = {
  register: cache => cache.put('k', { a: 0, old: 1 }),
  counter: cache => Promise.all([cache.increment('k', 'old'), cache.put('k', { a: 0 })])
}

for (const [kind, before] of Object.entries(BEFORE)) {
  test(`it is refused where it would leave a ${kind} that is dated ahead (SPEC T2)`, async t => {
    const outcome = await passed(t, 2000, before, cache => cache.put('k', { a: 2 }))
    t.deepEqual(outcome, ['OVERTAKEN', { a: 2, old: 1 }])
  })

  test(`it ends a ${kind} where only its own writes stand above it (SPEC T2)`, async t => {
    const after: Step = (cache, at) =>
      Promise.all([cache.put('k', { a: 2 }), cache.put('k', { b: 2 }, { at }),
        cache.increment('k', 'n')])
    t.deepEqual(await passed(t, 0, before, after), ['taken', { a: 2, b: 2, n: 1 }])
  })
}

test('an increment of its own hides no increment that is dated ahead (SPEC T2)', async t => {
  const both: Step = cache => Promise.all([cache.increment('k', 'n'), cache.put('k', { a: 2 })])
  t.deepEqual(await passed(t, 2000, both, both), ['OVERTAKEN', { a: 2, n: 2 }])
})

test('it is taken behind hundreds of its own increments (SPEC T2)', async t => {
  const many: Step = cache =>
    Promise.all(Array.from({ length: 400 }, () => cache.increment('k', 'n')))
  t.deepEqual(await passed(t, 0, many, many), ['taken', { n: 400 }])
})

test('the stamps of a record that is written without end are forgotten', t => {
  const stamps = new OwnStamps()
  for (let call = 10; call < 1000; call++) stamps.add(call, call, call - 10)
  t.deepEqual(
    [stamps.isSince(900, 0), stamps.isSince(990, 990), stamps.isSince(990, 991)],
    [false, true, false]
  )
})
