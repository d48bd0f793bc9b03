/** One write through its attempts: what its writer is told at the end. */
import test from 'ava'
import { AbortedError, ClosedError, EnvelopeError, TimeoutError,
  UnavailableError } from '../../../engine/errors.js'
import type { Write } from '../../../engine/write/write.js'
import { OutgoingWrite } from '../../../replication/writes/outgoing-write.js'
import { NO_ROW, rowOf } from '../../../engine/row/row.js'

const haveEnded = new WeakSet<OutgoingWrite>()
const outgoing = (
  write: Write = { key: 'k', version: 1, stamp: 1, row: rowOf({ n: 1 }) }
): OutgoingWrite =>
  new OutgoingWrite({
    group: 0,
    write,
    concern: 'buffered',
    timeoutMs: 1000,
    deadlineMs: 1000,
    onEnded: it => haveEnded.add(it)
  })

/** Rejects with its error, where it has told its end. */
async function endOf (write: OutgoingWrite): Promise<void> {
  if (haveEnded.has(write) && write.error !== undefined) throw write.error
}

/** Its time is up. */
function expire (write: OutgoingWrite, isAsked: boolean): void {
  write.isAsked = isAsked
  write.expire()
}

test('a write that was never sent is given up as unchanged', async t => {
  const write = outgoing()
  write.abandon(new ClosedError('connection'))
  await t.throwsAsync(endOf(write), { instanceOf: ClosedError })
})

test('a write given up after an attempt without an answer may stand (SPEC R12)', async t => {
  const write = outgoing()
  t.not(write.failed(new TimeoutError('batch', 100), 100, { isLast: false }), null)
  write.abandon(new ClosedError('connection'))
  t.like(await t.throwsAsync(endOf(write)), { code: 'CLOSED', changed: 'maybe' })
})

test('a write whose time is up before a replica was asked changed nothing (SPEC K3)', async t => {
  const write = outgoing()
  t.not(write.failed(new UnavailableError('nobody holds it'), 100, { isLast: false }), null)
  expire(write, false)
  const error = await t.throwsAsync(endOf(write), {
    code: 'TIMEOUT',
    message: /nobody holds it.* within 1000 ms/
  })
  t.like(error, { changed: 'no' })
})

test('a late increment may have counted only where a replica was asked (SPEC K3)', async t => {
  for (const isAsked of [true, false]) {
    const write = outgoing({
      key: 'k',
      version: 1,
      stamp: 1,
      row: NO_ROW,
      operations: [{ kind: 'increment', field: 'n', by: 1 }]
    })
    write.failed(new UnavailableError('nobody holds it'), 100, { isLast: false })
    expire(write, isAsked)
    t.like(
      await t.throwsAsync(endOf(write)),
      { code: 'TIMEOUT', changed: isAsked ? 'maybe' : 'no' }
    )
  }
})

test('what comes after the time was up changes nothing for the writer', async t => {
  const write = outgoing()
  expire(write, true)
  write.succeed()
  t.is(write.failed(new UnavailableError('late'), 1100, { isLast: false }), null)
  t.like(await t.throwsAsync(endOf(write)), { code: 'TIMEOUT', changed: 'maybe' })
})

const STORE_FAILED = {
  code: 'STORE',
  message: 'disk full',
  changed: 'maybe',
  retryable: true
} as const

test('a failed store is followed by the other replicas, each once (SPEC K4)', async t => {
  const write = outgoing()
  const others = { isLast: false, replicas: 3 }
  t.not(write.answered(STORE_FAILED, 10, others), null)
  t.not(write.answered(STORE_FAILED, 20, others), null)
  t.is(write.answered(STORE_FAILED, 30, others), null)
  t.like(await t.throwsAsync(endOf(write)), { code: 'STORE', changed: 'maybe' })
})

test('a store that has failed for good is followed by the others too (SPEC K4)', async t => {
  const write = outgoing()
  const others = { isLast: false, replicas: 2 }
  const ended = { ...STORE_FAILED, retryable: false }
  t.not(write.answered(ended, 10, others), null)
  t.is(write.answered(ended, 20, others), null)
  t.like(await t.throwsAsync(endOf(write)), { code: 'STORE', changed: 'maybe' })
})

test('an operation is not tried elsewhere if the store of a replica failed (SPEC K4)', async t => {
  const write = outgoing({
    key: 'k',
    version: 1,
    stamp: 1,
    row: NO_ROW,
    operations: [{ kind: 'add', field: 'tags', element: 'x' }]
  })
  t.is(write.answered(STORE_FAILED, 10, { isLast: false, replicas: 3 }), null)
  t.like(await t.throwsAsync(endOf(write)), { code: 'STORE' })
})

test('a write that failed may stand exactly where its writer is told so (SPEC R12)', async t => {
  const others = { isLast: false, replicas: 1 }
  const refused = { code: 'LIMIT_EXCEEDED', message: 'too long', retryable: false } as const
  const ends: ReadonlyArray<readonly [(write: OutgoingWrite) => void, mayStand: boolean]> = [
    [write => write.answered({ ...refused, changed: 'no' }, 10, others), false],
    [write => write.answered({ ...refused, changed: 'maybe' }, 10, others), true],
    [write => write.failed(new UnavailableError('gone'), 10, { isLast: true }), false],
    [write => write.failed(new EnvelopeError('shape', 'no outcomes'), 10, { isLast: false }), true],
    [write => expire(write, false), false],
    [write => expire(write, true), true],
    [write => write.abandon(new ClosedError('connection')), false],
    [write => write.abandon(new AbortedError('maybe', 'enough')), true]
  ]
  for (const [end, mayStand] of ends) {
    const write = outgoing()
    end(write)
    t.like(await t.throwsAsync(endOf(write)), { changed: mayStand ? 'maybe' : 'no' })
    t.is(write.mayStand, mayStand, end.toString())
  }
})
