/** The memory of a replica for batches of writes: it tells every copy, and keeps no more. */
import test from 'ava'
import { limitsWith } from '../../../engine/limits.js'
import { BatchDeduplicator, LATE_REMINDER_MS } from '../../../replication/writes/write-server.js'
import { MISSING } from '../../../replication/transport/messenger.js'
import type { WriteBatch, WriteOutcomes } from '../../../replication/writes/write-protocol.js'
import { SimRandom } from '../../../verification/sim/random.js'
import { describeSeed, pickSeed } from '../../support/ports.js'

const refused: WriteOutcomes = [{ code: 'BUSY', message: '', changed: 'no', retryable: true }]

function replica (maxRememberedWriters = 10) {
  let nowMs = 0
  const taken = new BatchDeduplicator(limitsWith({ maxRememberedWriters }), {
    monotonicMs: () => nowMs
  })
  const log: string[] = []
  const take = (batch: Partial<WriteBatch>) => {
    const { cache, writer, number } = batch
    return taken.once(batch as WriteBatch, async () => {
      log.push(`${cache} ${writer} ${number}`)
      return number === 2 ? refused : [null]
    })
  }
  const of = (
    number: number,
    { first = 1, ended = [], writer = 1, cache = 'prices' }: Partial<WriteBatch>
  ) => ({ cache, writer, number, first, ended, timeoutMs: 1000 })
  return {
    log,
    send: (number: number, more: Partial<WriteBatch> = {}) =>
      take({ ...of(number, more), writes: new Uint8Array(0) }),
    remind: (number: number) => take(of(number, {})),
    wait: (ms: number) => {
      nowMs += ms
    }
  }
}

test('each copy of a batch has the outcome of the first, also where it was refused', async t => {
  const { send, remind, log } = replica()
  const first = [send(1), send(2, { first: 1 })]
  t.deepEqual([send(1), send(2), remind(1)], [undefined, undefined, undefined], 'it is under way')
  t.deepEqual([await first[0], await first[1]], [[null], refused])
  for (const copy of [send(1), remind(1)]) t.deepEqual(await copy, [null])
  for (const copy of [send(2), remind(2)]) t.deepEqual(await copy, refused)
  t.deepEqual(log, ['prices 1 1', 'prices 1 2'])
})

test('a reminder of a batch that has not come asks for it, and takes nothing', async t => {
  const { send, remind, log } = replica()
  t.is(remind(1), MISSING)
  t.deepEqual(await send(1), [null])
  t.deepEqual(await remind(1), [null])
  t.deepEqual(log, ['prices 1 1'])
})

test('a copy is not taken after its writer has said that the batch ended (SPEC R12)', async t => {
  const { send, remind, log } = replica()
  void send(1)
  void send(3, { first: 2 })
  t.is(send(1), undefined)
  void send(2, { first: 1 }) // it was late: what waited then does not count any more
  t.is(send(1), undefined)
  void send(9, { first: 2, ended: [3] })
  t.is(send(3), undefined)
  t.is(remind(3), undefined)
  await Promise.resolve()
  t.deepEqual(await send(2), refused, 'one that waits is remembered, whatever ended after it')
  t.deepEqual(log, ['prices 1 1', 'prices 1 3', 'prices 1 2', 'prices 1 9'])
})

test('batches of other processes and caches have numbers of their own', t => {
  const { send, log } = replica()
  void send(1)
  void send(1, { writer: 2 })
  void send(1, { cache: 'stock' })
  t.is(log.length, 3)
})

test('a writer that may wait is never forgotten for another one (SPEC R11)', t => {
  const { send, log, wait } = replica(2)
  void send(1)
  void send(1, { writer: 2 })
  t.is(send(1, { writer: 3 }), undefined, 'it has to wait for room')
  void send(1)
  t.is(log.length, 2)
  wait(LATE_REMINDER_MS + 1000)
  void send(1, { writer: 3 })
  t.is(log.length, 3)
})

test('a batch that ended long ago is not taken for one that has not come', t => {
  const { send, remind, log, wait } = replica()
  void send(1)
  void send(3, { first: 1 })
  wait(LATE_REMINDER_MS + 1000)
  void send(1, { writer: 2 })
  t.is(remind(1), undefined)
  t.is(send(3, { first: 1 }), undefined)
  t.is(log.length, 3)
  t.is(remind(2), MISSING, 'it never came, and its writer may still wait')
  void send(2)
  void send(4)
  t.deepEqual(log.slice(3), ['prices 1 2', 'prices 1 4'])
})

test('a batch is taken once, whatever order copies of all messages come in (SPEC R11)', async t => {
  const seed = pickSeed()
  t.log(describeSeed(seed))
  const random = new SimRandom(seed)
  for (let history = 0; history < 300; history++) {
    const { send, log } = replica()
    const messages: Array<[number: number, more: Partial<WriteBatch>]> = []
    const waiting = new Set<number>()
    const answered = new Set<number>()
    let ended: number[] = []
    const write = (number: number): void => {
      waiting.add(number)
      const first = Math.min(...waiting)
      messages.push([number, { first, ended }])
      ended = []
    }
    for (let number = 1, step = 0; step < 60; step++) {
      const choice = random.int(0, 3)
      const some = waiting.size === 0 ? undefined : random.pick([...waiting])
      if (choice === 0) write(number++)
      else if (choice === 1 && some !== undefined) write(some) // it seemed lost
      else if (choice === 2 && some !== undefined && answered.has(some)) {
        waiting.delete(some)
        ended.push(some)
      } else if (messages.length > 0) {
        const [taken, more] = random.pick(messages)
        if (await send(taken, more) !== undefined) answered.add(taken)
      }
    }
    t.is(new Set(log).size, log.length, log.join())
    const unanswered = [...waiting].filter(number => !answered.has(number))
    for (const number of unanswered) {
      const first = Math.min(...waiting)
      t.not(send(number, { first }), undefined, `${number} waits, and is taken`)
    }
  }
})
