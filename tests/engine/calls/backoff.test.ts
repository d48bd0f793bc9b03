import test from 'ava'
import { backoffMs, KeyedBackoff, retry } from '../../../engine/async/backoff.js'

test('a backoff doubles up to its cap, however many failures there are', t => {
  const pauses = [1, 2, 6, 7, 9999].map(failures => backoffMs(failures, 10, 500))
  t.deepEqual(pauses, [10, 20, 320, 500, 500])
})

test('a retry pauses between attempts, and returns the first success', async t => {
  const steps: string[] = []
  const work = (): number => {
    if (steps.push('attempt') < 5) throw new Error('not yet')
    return 7
  }
  const pause = (attempt: number) => Promise.resolve(void steps.push(`pause ${attempt}`))
  t.is(await retry(work, { mayRetry: () => true, pause }), 7)
  t.deepEqual(steps, ['attempt', 'pause 1', 'attempt', 'pause 2', 'attempt'])
})

test('retries end with the last error, or with that of the pause', async t => {
  let attempts = 0
  const work = () => Promise.reject(new Error(`failure ${++attempts}`))
  await t.throwsAsync(
    retry(work, { mayRetry: (_, attempt) => attempt < 3, pause: () => Promise.resolve() }),
    { message: 'failure 3' }
  )
  await t.throwsAsync(
    retry(work, { mayRetry: () => true, pause: () => Promise.reject(new Error('stopped')) }),
    { message: 'stopped' }
  )
  t.is(attempts, 4)
})

test('each key backs off by itself, and starts over after a success', t => {
  let nowMs = 0
  const backoff = new KeyedBackoff<string>({ monotonicMs: () => nowMs }, 10, 30)
  const pauseAfterFailure = (): number => {
    const fromMs = nowMs
    backoff.failed('a')
    t.false(backoff.isInBackoff('b'))
    while (backoff.isInBackoff('a')) nowMs++
    return nowMs - fromMs
  }
  t.deepEqual([pauseAfterFailure(), pauseAfterFailure(), pauseAfterFailure()], [10, 20, 30])
  t.true(backoff.hasFailed('a'))
  backoff.succeeded('a')
  t.is(pauseAfterFailure(), 10)
  backoff.keepOnly(key => key !== 'a')
  t.false(backoff.hasFailed('a'))
})
