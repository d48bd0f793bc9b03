/** A function for each change: order, retries, dead letters, and the ways to end. */
import test, { type ExecutionContext } from 'ava'
import { pause } from '../../../engine/async/timers.js'
import type { Value } from '../../../engine/base/values.js'
import { UnavailableError } from '../../../engine/errors.js'
import { limits } from '../../../engine/limits.js'
import { TimeSlicer } from '../../../engine/time-slices.js'
import { patch } from '../../../verification/sim/patch.js'
import { CACHE, startCluster } from '../../support/cluster.js'
import { fill, keysOf, read } from '../cursors/reading.js'

async function filled (t: ExecutionContext, records = 100) {
  const cluster = await startCluster(t, [], { replicas: 1, groups: 0 })
  const shape = { shards: 4, replicas: 1 }
  const node = await cluster.startNode('a', { caches: { [CACHE]: shape, dead: shape } })
  const [cache, { time }] = [node.cache(CACHE), cluster]
  const sleep = (ms: number) => pause(time.ports('test').timers, ms)
  const keys = await fill(cluster, cache, 'k', records)
  return { cluster, cache, dead: node.cache('dead'), time, sleep, keys }
}

test('keys run side by side, and each in its order, also on a retry (SPEC C29)', async t => {
  const { cluster, cache, time, sleep } = await filled(t, 20)
  const [running, last] = [new Set<string>(), new Map<string, number>()]
  let [calls, most] = [0, 0]
  const options = { group: 'g', concurrency: 4, attempts: 1000, backoffMs: 10, batchSize: 5 }
  const handling = cache.handle({ ...options, stopWhenIdleMs: 2000 }, async ({ key, fields }) => {
    const [n, fails] = [Number(fields['n']), ++calls % 3 === 0]
    if (running.has(key) || n < (last.get(key) ?? 0)) t.fail(`${key} is out of order`)
    most = Math.max(most, running.add(key).size)
    await sleep(calls % 17)
    running.delete(key)
    if (fails) throw new Error('not now')
    last.set(key, n)
  })
  for (let n = 2; n <= 30; n++) {
    for (let i = 0; i < 20; i++) void cache.put(`k${i}`, { n })
    await time.wait(sleep(15))
  }
  await time.wait(handling.ended)
  t.deepEqual([most, last.size, new Set(last.values())], [4, 20, new Set([30])])
  t.deepEqual(await read(cluster, cache, {}), [])
})

test('a key that fails holds up no other, and no commit passes it (SPEC C29)', async t => {
  const { cluster, cache, time, keys } = await filled(t)
  const [done, attempts, error] = [[] as string[], [] as number[], new Error('never')]
  const handling = cache.handle(
    { group: 'g', batchSize: 10, attempts: 5 },
    ({ key }, { attempt }) => {
      if (key !== 'k50') return done.push(key)
      attempts.push(attempt)
      throw error
    }
  )
  await t.throwsAsync(time.wait(handling.ended), { is: error })
  t.deepEqual([done.sort(), attempts], [keys.filter(key => key !== 'k50'), [1, 2, 3, 4, 5]])
  t.true(keysOf(await read(cluster, cache, {})).includes('k50'))
})

test('a key whose attempts are used up becomes a dead letter (SPEC C29)', async t => {
  const { cluster, cache, dead, time } = await filled(t)
  const handle = (group: string, deadLetters: Pick<typeof dead, 'replace'>) =>
    cache.handle({ group, attempts: 2, deadLetters, stopWhenIdleMs: 1000 }, ({ key }) => {
      if (key === 'k7') throw new Error('no price')
    }).ended
  await time.wait(handle('g', dead))
  t.deepEqual(
    [...await cluster.scan(dead)],
    [['k7', {
      reason: 'no price',
      attempts: 2,
      cache: 'prices',
      group: 'g',
      deleted: false,
      record: { n: 1 }
    }]]
  )
  t.deepEqual(await read(cluster, cache, {}), [])
  let refusals = 0
  const shaky: Pick<typeof dead, 'replace'> = {
    replace: (...letter) =>
      refusals++ < 6 ? Promise.reject(new UnavailableError('not now')) : dead.replace(...letter)
  }
  await time.wait(handle('i', shaky))
  t.like(await time.wait(dead.get('k7')), { group: 'i' })
  const gone = { replace: () => Promise.reject(new UnavailableError('no such cache')) }
  const stuck = cache.handle({ group: 'j', attempts: 1, deadLetters: gone }, ({ key }) => {
    if (key === 'k7') throw new Error('no price')
  })
  await time.advance(5000)
  await t.throwsAsync(time.wait(stuck.drain()), { message: 'no such cache' })
  const full = { replace: () => Promise.reject(new Error('full')) }
  await t.throwsAsync(time.wait(handle('h', full)), { message: 'full' })
  t.true(keysOf(await read(cluster, cache, { group: 'h' })).includes('k7'))
})

test('a record that no dead letter can hold is left out of it (SPEC C29)', async t => {
  const { cache, dead, time } = await filled(t, 1)
  let deep: Value = 1
  for (let depth = 0; depth < limits.maxValueDepth; depth++) deep = [deep]
  await time.wait(cache.put('k0', { deep }))
  const options = { group: 'g', attempts: 1, deadLetters: dead, stopWhenIdleMs: 1000 }
  await time.wait(cache.handle(options, () => Promise.reject(new Error('no'))).ended)
  t.deepEqual(await time.wait(dead.get('k0')), {
    reason: 'no',
    attempts: 1,
    cache: 'prices',
    group: 'g',
    deleted: false
  })
})

test.serial('a call that waits for its turn does not begin in a pause (SPEC C29)', async t => {
  const { cache, time, sleep } = await filled(t)
  let calls = 0
  const handling = cache.handle({ group: 'g', concurrency: 50 }, () => {
    if (++calls > 1) return
    const undo = patch(TimeSlicer.prototype, 'isOver', () => () => true)
    void Promise.resolve().then(undo).then(() => handling.pause())
  })
  await time.wait(sleep(1000))
  t.is(calls, 1)
  await time.wait(handling.drain())
  t.is(calls, 100)
})

test('a pause begins nothing, and a drain finishes and commits (SPEC C29)', async t => {
  const { cluster, cache, time, sleep, keys } = await filled(t)
  const done: string[] = []
  const handling = cache.handle({ group: 'g', batchSize: 10 }, async ({ key }) => {
    if (done.push(key) === 15) handling.pause()
    await sleep(10)
  })
  await time.wait(sleep(5000))
  t.is(done.length, 15)
  handling.resume()
  await time.until(() => done.length > 25, 'more')
  await time.wait(handling.drain())
  t.true(done.length < 100)
  t.deepEqual([...done, ...keysOf(await read(cluster, cache, {}))].sort(), keys)
})

test('a signal ends it without a pause being waited for, and so does a close', async t => {
  const { cluster, cache, time, sleep, keys } = await filled(t)
  const stop = new AbortController()
  const fail = (): never => {
    throw new Error('down')
  }
  const options = { group: 'g', backoffMs: 30_000 }
  const stopped = cache.handle({ ...options, signal: stop.signal }, fail)
  const closed = cache.handle({ ...options, group: 'other' }, fail)
  await time.wait(sleep(1000))
  stop.abort()
  await time.wait(stopped.ended)
  t.deepEqual(keysOf(await read(cluster, cache, { commits: false })), keys)
  await cluster.close('a')
  await time.wait(closed.ended)
  t.is(cluster.eventsOf('handler-threw').length, 200)
})

test('options of a handling that cannot work are refused at once', async t => {
  const { cache } = await filled(t, 1)
  for (
    const [options, message] of [[{ concurrency: 0 }, /concurrency must/], [{ from: [] },
      /does not accept cursors/], [{ deadLetters: cache }, /another cache/], [{
      deadLetters: 'dead'
    }, /must be a cache/], [{ retries: 3 }, /retries/]] as const
  ) t.throws(() => cache.handle({ group: 'g', ...options as object }, () => {}), { message })
  t.throws(() => cache.handle({ group: 'g' }, undefined as never), { instanceOf: TypeError })
})

test('a commit that failed is repeated without a further change (SPEC C29)', async t => {
  const { cluster, cache, time, sleep } = await filled(t, 1)
  const handling = (await cluster.client('c')).handle({ group: 'g' }, () => {
    cluster.network.partition('a', 'c')
  })
  await time.wait(sleep(15_000))
  cluster.network.heal()
  await time.wait(sleep(5000))
  t.like(await time.wait(cache.describeGroup('g')), { lag: { keys: 0 } })
  await time.wait(handling.drain())
})

for (const hasLetters of [false, true]) {
  const how = hasLetters ? 'with dead letters' : 'by default'
  test(`an outage of the target loses no key ${how} (SPEC C29)`, async t => {
    const { cluster, cache, dead, time, sleep, keys } = await filled(t, 20)
    const [done, target] = [[] as string[], { isDown: true }]
    const options = { group: 'g', stopWhenIdleMs: 1000, ...hasLetters && { deadLetters: dead } }
    const { ended } = cache.handle(options, ({ key }) => {
      if (target.isDown) throw new Error('down')
      done.push(key)
    })
    await time.wait(Promise.race([ended, sleep(45_000)]))
    target.isDown = false
    await time.wait(ended)
    t.deepEqual([done.sort(), (await cluster.scan(dead)).size], [keys, 0])
  })
}

test('keys that arrive one by one in an outage leave one dead letter (SPEC C29)', async t => {
  const { cluster, cache, dead, time, sleep } = await filled(t, 1)
  const stop = new AbortController()
  const options = { group: 'g', deadLetters: dead, signal: stop.signal }
  const { ended } = cache.handle(options, () => Promise.reject(new Error('down')))
  for (const key of ['a', 'b', 'c']) {
    await time.wait(sleep(5000).then(() => cache.put(key, { n: 1 })))
  }
  await time.wait(sleep(5000))
  stop.abort()
  await time.wait(ended)
  t.deepEqual([...(await cluster.scan(dead)).keys()], ['k0'])
})

test('keys that fail while others succeed become letters, with the cause (SPEC C29)', async t => {
  const { cluster, cache, dead, time } = await filled(t)
  const cause = new Error('bad row', { cause: Object.assign(new Error(''), { code: 'E_PRICE' }) })
  const options = { group: 'g', deadLetters: dead, stopWhenIdleMs: 1000 }
  await time.wait(
    cache.handle(options, ({ key }) => {
      if (key.endsWith('7')) throw new Error('fetch failed', { cause })
    }).ended
  )
  const reasons = [...(await cluster.scan(dead)).values()].map(({ reason }) => reason)
  t.deepEqual(reasons, Array.from({ length: 10 }, () => 'fetch failed: bad row: E_PRICE'))
})

test('an error that is not retryable counts against its key in any case (SPEC C29)', async t => {
  const { cluster, cache, dead, time } = await filled(t, 5)
  const error = Object.assign(new Error('bad'), { retryable: false })
  const refuse = () => Promise.reject(error)
  await t.throwsAsync(time.wait(cache.handle({ group: 'g' }, refuse).ended), { is: error })
  await time.wait(
    cache.handle({ group: 'g', deadLetters: dead, stopWhenIdleMs: 500 }, refuse).ended
  )
  t.is((await cluster.scan(dead)).size, 5)
})

test('a drain does not wait for the end of an outage, and commits no key (SPEC C29)', async t => {
  const { cluster, cache, dead, time, sleep, keys } = await filled(t, 5)
  for (const more of [{}, { deadLetters: dead }]) {
    const handling = cache.handle({ group: 'g', ...more }, () => Promise.reject(new Error('down')))
    await time.wait(sleep(5000))
    await t.throwsAsync(time.wait(handling.drain()), { message: 'down' })
    t.deepEqual(keysOf(await read(cluster, cache, { commits: false })), keys)
  }
})
