/** Asking the replicas of a placement group in turn, and what is reported when none can answer. */
import test from 'ava'
import { TimeoutError, UnavailableError } from '../../../../engine/errors.js'
import { limits } from '../../../../engine/limits.js'
import { RequestClient } from '../../../../pubsub/client/request-client.js'
import type { Messenger } from '../../../../replication/transport/messenger.js'
import { subjectsOf } from '../../../../replication/transport/subjects.js'
import type { Router } from '../../../../replication/membership/router.js'
import { VirtualTime } from '../../../support/virtual-time.js'

const READ = { changed: 'no' } as const

interface AskingOptions {
  /** How long an answer takes. */
  readonly afterMs?: number
  /** Of the call. */
  readonly timeoutMs?: number
}

/**
 * Two replicas; each answers a request as `answer` says, or fails with an error that it returns.
 */
function asking (
  answer: (node: string, waitMs: number, nowMs: number) => unknown,
  { afterMs = 5, timeoutMs = 400 }: AskingOptions = {}
) {
  const time = new VirtualTime(1)
  const ports = time.ports('reader')
  const messenger = {
    request: async (_: string, __: unknown, waitMs: number, { node }: { node: string }) => {
      await new Promise<void>(resolve => {
        ports.timers.after(Math.min(afterMs, waitMs), resolve)
      })
      const answered = answer(node, waitMs, time.nowMs)
      if (answered instanceof Error) throw answered
      return answered
    }
  } as unknown as Messenger
  const requests = new RequestClient({
    messenger,
    ports,
    subjects: subjectsOf('test'),
    timeoutMs: 1000,
    limits
  })
  const router = { cache: 'prices', replicas: () => ['a', 'b'] } as unknown as Router
  return {
    time,
    ask: (op: 'digests' | 'commit') =>
      time.wait(
        requests.askReplica(
          router,
          0,
          op,
          { cache: 'prices', groups: [0], consumerGroup: 'g', cursors: [] } as never,
          requests.begin({ timeoutMs })
        )
      )
  }
}

test('why the replicas cannot answer is reported when the time is up (SPEC K5)', async t => {
  const why = 'a waits for c, which held placement group 0'
  const { ask } = asking((node, waitMs) =>
    node === 'a' && waitMs > 20 ? new UnavailableError(why) : new TimeoutError('x', waitMs, READ)
  )
  t.like(await t.throwsAsync(ask('digests')), { code: 'UNAVAILABLE', message: why })
})

test('where none answers, the whole time is reported (SPEC K5)', async t => {
  const { ask } = asking((_, waitMs) => new TimeoutError('x', waitMs, READ), { afterMs: 1000 })
  t.like(await t.throwsAsync(ask('digests')), {
    code: 'TIMEOUT',
    changed: 'no',
    message: 'digests request to a, b: no answer within 400 ms'
  })
})

test('what an earlier attempt may have changed is not denied by a later one (SPEC K5)', async t => {
  let attempts = 0
  const { ask } = asking((_, waitMs) =>
    ++attempts === 1 ? new TimeoutError('commit', waitMs) : new UnavailableError('is closing')
  )
  t.like(await t.throwsAsync(ask('commit')), { code: 'UNAVAILABLE', changed: 'maybe' })
  t.true(attempts > 1)
})

test('replicas are asked every half second, however long none could answer (SPEC K5)', async t => {
  const readyMs = 42_000
  const { time, ask } = asking(
    (_, __, nowMs) => nowMs < readyMs ? new UnavailableError('is not ready') : [],
    { timeoutMs: 60_000 }
  )
  t.deepEqual(await ask('digests'), [])
  t.true(time.nowMs < readyMs + 1000)
})

test('a lost request costs one attempt, and a slow answer comes at last (SPEC K5)', async t => {
  const lost = new Set<string>()
  const losing = asking((node, waitMs) => {
    if (lost.has(node)) return []
    lost.add(node)
    return new TimeoutError('x', waitMs, READ)
  }, { timeoutMs: 60_000, afterMs: 1000 })
  t.deepEqual(await losing.ask('digests'), [])
  t.true(losing.time.nowMs < 3500)
  const slow = asking(
    (_, waitMs) => waitMs < 3000 ? new TimeoutError('x', waitMs, READ) : [],
    { timeoutMs: 60_000, afterMs: 3000 }
  )
  t.deepEqual(await slow.ask('digests'), [])
})
