/** The order of the writes to a key, and their coalescing. The test plays the replicas. */
import test from 'ava'
import { HybridClock } from '../../../engine/base/hlc.js'
import { TimeoutError, MillpondError, UnavailableError } from '../../../engine/errors.js'
import { limitsWith, type Limits } from '../../../engine/limits.js'
import { fieldsIn, rowOf, type EntryFields } from '../../../engine/row/row.js'
import { Topology } from '../../../engine/topology/topology.js'
import { decodeWrites, type Write } from '../../../engine/write/write.js'
import type { CacheAccess } from '../../../replication/contexts.js'
import type { Router } from '../../../replication/membership/router.js'
import { WriteForwarder } from '../../../replication/writes/write-forwarder.js'
import { inRanges, outcomesIn, type WriteBatch,
  type WriteAnswer } from '../../../replication/writes/write-protocol.js'
import { timingWith } from '../../support/timing.js'
import { VirtualTime } from '../../support/virtual-time.js'

const REFUSED = { code: 'FIELD_KIND', message: '', changed: 'no', retryable: false } as const

interface Sent {
  readonly to: string
  readonly restamps: boolean
  readonly writes: Write[]
  readonly shown: unknown[]
  readonly answer: (outcomes: WriteAnswer) => void
  readonly fail: (error: Error) => void
}

function writer (bounds: Partial<Limits> = {}) {
  const limits = limitsWith(bounds)
  const time = new VirtualTime(1)
  const ports = time.ports('writer')
  const clock = new HybridClock(ports.clock, limits)
  const sent: Sent[] = []
  const request = (to: string, batch: WriteBatch) =>
    new Promise((answer, fail) => {
      const writes = decodeWrites(batch.writes as Uint8Array, 1, limits) as Write[]
      const shown = writes.map(({ key, row }) => [key, fieldsIn(row)])
      sent.push({ to, restamps: batch.restamps, writes, shown, answer, fail })
    })
  const messenger = { request, transport: { flush: async () => {} } }
  const context = { limits, ports, messenger, timing: timingWith({}), subjects: { writes: String } }
  const replicas = ['a', 'b']
  const topology = new Topology({ shards: 1, groups: 1 })
  const router = { topology, replicas: () => replicas, incarnationOf: () => 1 } as unknown as Router
  const forwarder = new WriteForwarder(context as unknown as CacheAccess, router, clock, 1)
  const put = (key: string, fields: EntryFields, at?: number): Promise<string> => {
    const stamp = clock.next()
    const write = { key, row: rowOf(fields), version: at ?? stamp, stamp }
    return forwarder.submit(0, write, 'buffered', 1000).then(
      () => 'taken',
      (error: unknown) => error instanceof MillpondError ? `${error.code} ${error.changed}` : ''
    )
  }
  const next = async (): Promise<Sent> => {
    await time.advance(20)
    return sent.shift() as Sent
  }
  return { time, forwarder, replicas, put, next }
}

test('puts of the same fields coalesce, and share their outcome (SPEC K12)', async t => {
  const { put, next, forwarder } = writer()
  const calls = [put('k', { n: 1 }), put('l', { n: 1 }), put('k', { n: 2 }), put('l', { n: 2 })]
  const batch = await next()
  t.deepEqual(batch.shown, [['k', { n: 2 }], ['l', { n: 2 }]])
  t.is(forwarder.pendingCalls, 4)
  batch.answer([null, REFUSED])
  t.deepEqual(await Promise.all(calls), ['taken', 'FIELD_KIND no', 'taken', 'FIELD_KIND no'])
  t.is(forwarder.pendingCalls, 0)
})

test('feeds that take turns on a record coalesce, each by itself (SPEC K12)', async t => {
  const { put, next } = writer()
  const calls = [1, 2].flatMap(n => [put('k', { price: n }), put('k', { stock: n })])
  const batch = await next()
  t.deepEqual(batch.shown, [['k', { price: 2 }], ['k', { stock: 2 }]])
  batch.answer([REFUSED, null])
  t.deepEqual(await Promise.all(calls), ['FIELD_KIND no', 'taken', 'FIELD_KIND no', 'taken'])
})

test('a put does not pass one that has a field in common with it (SPEC K12)', async t => {
  const { put, next } = writer()
  const all = [{ a: 1, b: 1 }, { b: 2, c: 2 }, { d: 3 }, { a: 4, b: 4 }]
  for (const fields of all) void put('k', fields)
  t.deepEqual((await next()).shown, all.map(fields => ['k', fields]))
})

test('other fields, and an older event, take nothing from a put (SPEC K12)', async t => {
  const { put, next } = writer()
  void put('k', { n: 1 })
  void put('k', { m: 2 })
  void put('e', { n: 3 }, 9)
  void put('e', { n: 4 }, 8)
  t.is((await next()).writes.length, 4)
})

test('puts go to the next replica as they were, and end in their time (SPEC K1)', async t => {
  const { put, next, time } = writer()
  const calls = [put('k', { n: 1 }), put('k', { n: 2 })]
  const first = await next()
  first.fail(new UnavailableError('away'))
  await time.advance(0)
  t.like(await next(), { to: 'b', writes: first.writes })
  calls.push(put('silent', { n: 1 }))
  await time.advance(1001)
  t.deepEqual(await Promise.all(calls), calls.map(() => 'TIMEOUT maybe'))
})

test('a close ends puts that were not sent, and the others get their answer', async t => {
  const { put, next, forwarder } = writer()
  const calls = [put('k', { n: 1 })]
  const batch = await next()
  calls.push(put('k', { n: 2 }))
  forwarder.close()
  batch.answer([null])
  t.deepEqual(await Promise.all(calls), ['taken', 'CLOSED no'])
})

test('an answer names ranges, of exactly the writes of its batch', t => {
  const outcomes = [null, null, null, REFUSED, REFUSED, null]
  t.deepEqual(inRanges(outcomes), [null, 2, REFUSED, 1, null])
  t.deepEqual(outcomesIn(inRanges(outcomes), 6), outcomes)
  for (const bad of [[6], [null, 4], [null, 2 ** 50], {}]) t.is(outcomesIn(bad, 6), undefined)
})

test('a read follows the last replica of a record, also of a large batch', async t => {
  const { put, next, replicas, forwarder } = writer()
  for (const count of [1000, 1, 1000, 1000]) {
    const calls = Array.from({ length: count }, (_, i) => put(`k${i}`, { i }))
    const batch = await next()
    batch.answer([null, count - 1])
    await Promise.all(calls)
    t.is(forwarder.replicaToRead('k0'), replicas[0])
    replicas.reverse()
  }
})

test('a key has one batch in flight, and later writes wait and coalesce (SPEC T2)', async t => {
  const { put, next, time } = writer()
  void put('k', { n: 1 })
  const first = await next()
  const calls = [put('k', { n: 2 }), put('k', { n: 3 }), put('k', {}), put('k', { m: 4 })]
  void put('other', { n: 1 })
  t.deepEqual((await next()).shown, [['other', { n: 1 }]])
  await time.advance(300)
  t.is<unknown, undefined>(await next(), undefined)
  first.answer([null])
  const second = await next()
  t.deepEqual(second.shown, [['k', { n: 3 }], ['k', {}], ['k', { m: 4 }]])
  second.answer([null, 2])
  t.deepEqual(await Promise.all(calls), calls.map(() => 'taken'))
})

test('a restamped write takes those behind it along, in their order (SPEC T2)', async t => {
  const { put, next } = writer()
  const calls = [put('k', {}), put('k', { a: 1 })]
  const first = await next()
  calls.push(put('k', { b: 2 }), put('k', { c: 3 }, 9))
  const above = (first.writes[0]?.version ?? 0) + 5_000_000
  first.answer([{ ...REFUSED, above }, { ...REFUSED, isSkipped: true }])
  const again = await next()
  t.deepEqual(again.shown, [['k', {}], ['k', { a: 1 }], ['k', { b: 2 }], ['k', { c: 3 }]])
  const stamps = [above, ...again.writes.map(({ stamp }) => stamp)]
  t.deepEqual(stamps, [...new Set(stamps)].toSorted((a, b) => a - b))
  t.is(again.writes[3]?.version, 9)
  again.answer([null, 3])
  t.deepEqual(await Promise.all(calls), calls.map(() => 'taken'))
})

test('writes without an answer lose to their own successors, and none fails', async t => {
  const { put, next } = writer()
  const calls = [put('k', {}), put('k', { a: 1 }), put('k', {}), put('k', { a: 2 })]
  const first = await next()
  first.fail(new TimeoutError('a write', 1, { changed: 'maybe' }))
  const second = await next()
  const skipped = { ...REFUSED, isSkipped: true }
  second.answer([{ ...REFUSED, above: first.writes[3]?.version }, skipped, 2])
  const third = await next()
  t.deepEqual(third.writes, first.writes.slice(0, 3))
  third.answer([null, 2])
  ;(await next()).answer([null])
  t.deepEqual(await Promise.all(calls), calls.map(() => 'taken'))
})

test('a write that is sent as it is takes no other one along (SPEC T2)', async t => {
  const { put, next } = writer()
  void put('own', { a: 1 })
  void put('own', { a: 2, b: 2 })
  void put('other', { a: 1 })
  const first = await next()
  first.fail(new TimeoutError('a write', 1, { changed: 'maybe' }))
  const skipped = { ...REFUSED, isSkipped: true }
  ;(await next()).answer([{ ...REFUSED, above: first.writes[1]?.version }, skipped, skipped])
  t.like(
    [await next(), await next()],
    [{ restamps: false, shown: [['own', { a: 1 }]] }, {
      restamps: true,
      shown: [['other', { a: 1 }]]
    }]
  )
})

test('a delete without an answer fails if another process has written since', async t => {
  const { put, next } = writer()
  const deleted = put('k', {})
  const first = await next()
  first.fail(new TimeoutError('a write', 1, { changed: 'maybe' }))
  ;(await next()).answer([{ ...REFUSED, above: (first.writes[0]?.version ?? 0) + 1 }])
  t.is(await deleted, 'OVERTAKEN maybe')
})

test('writes and reads follow a write to a replica that is no longer the first', async t => {
  const { put, next, replicas, forwarder, time } = writer()
  void put('k', { n: 0 })
  const sentTo: string[] = []
  for (let n = 1; n <= 20; n++) {
    const batch = await next()
    t.is(forwarder.replicaToRead('k'), batch.to)
    if (sentTo.push(batch.to) === 1) replicas.reverse()
    if (n < 20) void put('k', { n })
    batch.answer([null])
  }
  t.regex(sentTo.join(''), /^a{8,}b{5,}$/, 'writes that never pause change over after a while')
  await time.advance(1)
  t.is(forwarder.replicaToRead('k'), 'b')
  await time.advance(1000)
  t.is(forwarder.replicaToRead('k'), undefined)
})

test('the window shrinks when batches queue at a replica, and grows again (SPEC K15)', async t => {
  const { put, next, forwarder } = writer({ maxWritesInFlight: 2048 })
  const roundOf = async (queuedMs: number): Promise<number> => {
    const calls: Array<Promise<string>> = []
    while (!forwarder.isFull) calls.push(put(`k${calls.length}`, { n: 1 }))
    for (let batch: Sent | undefined; (batch = await next() as Sent | undefined) !== undefined;) {
      batch.answer({ ranges: [null, batch.writes.length - 1], queuedMs })
    }
    await Promise.all(calls)
    return calls.length
  }
  for (let times = 0; times < 2; times++) {
    t.is(await roundOf(100), 128)
    for (let round = 0; round < 50; round++) await roundOf(100)
    t.deepEqual([await roundOf(225), await roundOf(3000)], [2048, 1024])
  }
})
