/** Answers leave whole, also where there is no capacity for them at once. */
import test from 'ava'
import { ConnectionError } from '../../../engine/errors.js'
import { ReplyQueue, REPLY_WAIT_MS } from '../../../replication/transport/messenger.js'

const LIMITS = {
  maxSmallReplyBytes: 2,
  maxReplyAheadBytes: 10,
  maxWaitingReplyBytes: 40,
  maxReplyTries: 10
}

/** A connection that takes `room` bytes until it is flushed. */
function connection (capacity: number) {
  const sent: string[] = []
  const givenUp: string[] = []
  let [used, flushes, nowMs, connected] = [0, 0, 0, true]
  const lane = new ReplyQueue({
    limits: LIMITS,
    clock: { monotonicMs: () => nowMs },
    onGivenUp: (subject, error) => {
      givenUp.push(error === undefined ? subject : `${subject}: ${String(error)}`)
    },
    transport: {
      get connected () {
        return connected
      },
      publish: (subject, bytes) => {
        if (!connected || used + bytes.length > capacity) return false
        used += bytes.length
        sent.push(subject + bytes.length)
        return true
      },
      flush: async () => {
        if (!connected) throw new ConnectionError('lost')
        used = 0
        flushes++
      }
    }
  })
  return {
    lane,
    sent,
    givenUp,
    pass: (ms: number) => {
      nowMs += ms
    },
    flushes: () => flushes,
    setConnected: (now: boolean) => {
      connected = now
    }
  }
}

const parts = (...bytes: number[]): Uint8Array[] => bytes.map(size => new Uint8Array(size))
const turn = (): Promise<void> => new Promise(resolve => setImmediate(resolve))

test('an answer larger than the capacity of a connection arrives whole (SPEC R26)', async t => {
  const { lane, sent, givenUp, flushes } = connection(12)
  lane.send('a', parts(8, 8, 8))
  lane.send('b', parts(8))
  lane.send('c', parts(2)) // a small one waits for nobody
  await turn()
  t.deepEqual(sent, ['a8', 'c2', 'a8', 'a8', 'b8'])
  t.true(flushes() >= 3)
  t.deepEqual(givenUp, [])
})

test('answers that wait are bounded, and one of any size is taken', async t => {
  const { lane, sent, givenUp } = connection(12)
  lane.send('a', parts(...Array<number>(9).fill(10)))
  lane.send('b', parts(3))
  await turn()
  t.deepEqual([sent.length, givenUp], [9, ['b']])
  lane.send('b', parts(3))
  await turn()
  t.is(sent.length, 10)
})

test('an answer that nobody waits for any more holds up no others', async t => {
  const { lane, sent, givenUp, pass } = connection(12)
  lane.send('a', parts(10, 5))
  lane.send('b', parts(5))
  lane.send('b', parts(5)) // the request was asked again
  pass(REPLY_WAIT_MS + 1)
  lane.send('c', parts(5))
  await turn()
  t.deepEqual([sent, givenUp], [['a10', 'a5', 'c5'], ['b']])
})

test('answers are dropped when the connection is lost, and later ones leave', async t => {
  const { lane, sent, givenUp, setConnected } = connection(12)
  lane.send('a', parts(10, 10))
  setConnected(false)
  lane.send('b', parts(10)) // nobody can get it
  await turn()
  setConnected(true)
  lane.send('c', parts(10))
  await turn()
  t.deepEqual(sent, ['a10', 'c10'])
  t.deepEqual(givenUp, [])
})

test('a connection that never takes a part holds up no others', async t => {
  const { lane, sent, givenUp } = connection(12)
  lane.send('a', parts(13))
  lane.send('b', parts(10))
  await turn()
  t.deepEqual(sent, ['b10'])
  t.regex(givenUp.join(), /^a: .* send buffer .* is full$/)
})
