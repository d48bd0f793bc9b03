import { setImmediate as tick } from 'node:timers/promises'
import test from 'ava'
import { Semaphore } from '../../../engine/async/concurrency.js'
import { TokenBucket } from '../../../engine/async/token-bucket.js'
import { dropOldest, setNewest } from '../../../engine/base/collections.js'

test('a semaphore starts tasks in order, and frees the slot of one that fails', async t => {
  const [semaphore, started] = [new Semaphore(2), [] as number[]]
  const first = Promise.withResolvers<void>()
  const runs = [0, 1, 2, 3].map(task =>
    semaphore.run(() => {
      started.push(task)
      return task === 0 ? first.promise : new Promise<void>(() => {})
    })
  )
  await tick()
  t.deepEqual(started, [0, 1])
  first.reject(new Error('failed'))
  await t.throwsAsync(runs[0]!, { message: 'failed' })
  await tick()
  t.deepEqual(started, [0, 1, 2])
})

test('an aborted wait for a semaphore takes no slot', async t => {
  const [semaphore, waiting] = [new Semaphore(1), new AbortController()]
  t.true(semaphore.tryAcquire())
  const slot = semaphore.acquire(waiting.signal)
  waiting.abort()
  await t.throwsAsync(slot, { code: 'ABORTED' })
  semaphore.release()
  await t.throwsAsync(semaphore.acquire(waiting.signal), { code: 'ABORTED' })
  t.true(semaphore.tryAcquire())
})

test('new slots of a semaphore go to its waiters, not to a newcomer', async t => {
  let [slots, granted] = [1, 0]
  const semaphore = new Semaphore(() => slots)
  for (let i = 0; i < 5; i++) void semaphore.acquire().then(() => granted++)
  slots = 3
  t.false(semaphore.tryAcquire())
  semaphore.release()
  await tick()
  t.is(granted, 4)
})

test('a token bucket pays off its debt at its rate, and saves up only its capacity', t => {
  const bucket = new TokenBucket(1000, 100, 0)
  bucket.take(600)
  t.is(bucket.paidAtMs, 500)
  t.is(bucket.refill(250), -250)
  t.is(bucket.msUntil(50), 300)
  t.is(bucket.refill(60_000), 100)
})

test('a bounded map evicts the entry that was set longest ago', t => {
  const map = new Map<string, number>()
  for (const [value, key] of ['a', 'b', 'a', 'c'].entries()) setNewest(map, key, value, 2)
  t.deepEqual([...map], [['a', 2], ['c', 3]])
  const set = new Set([1, 2, 3])
  dropOldest(set, 1)
  t.deepEqual([...set], [3])
})
