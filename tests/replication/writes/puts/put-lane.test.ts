/** Plain puts on their short way, and each reason to leave it. The test plays the holders. */
import test from 'ava'
import { HybridClock } from '../../../../engine/base/hlc.js'
import { MillpondError, UnavailableError } from '../../../../engine/errors.js'
import { limitsWith, type Limits } from '../../../../engine/limits.js'
import { fieldsIn, rowOf, type EntryFields } from '../../../../engine/row/row.js'
import { Topology } from '../../../../engine/topology/topology.js'
import { decodeWrites } from '../../../../engine/write/write-bytes.js'
import type { Write } from '../../../../engine/write/write.js'
import type { CacheAccess } from '../../../../replication/contexts.js'
import type { Router } from '../../../../replication/membership/router.js'
import { WriteForwarder } from '../../../../replication/writes/write-forwarder.js'
import { inRanges, outcomesIn, type OutcomeRanges,
  type WriteBatch } from '../../../../replication/writes/write-protocol.js'
import { timingWith } from '../../../support/timing.js'
import { VirtualTime } from '../../../support/virtual-time.js'

const REFUSED = { code: 'FIELD_KIND', message: '', changed: 'no', retryable: false } as const

interface Sent {
  readonly to: string
  readonly writes: Write[]
  readonly shown: unknown[]
  readonly answer: (outcomes: OutcomeRanges) => void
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
      sent.push({ to, writes, shown, answer, fail })
    })
  const messenger = { request, transport: { flush: async () => {} } }
  const context = { limits, ports, messenger, timing: timingWith({}), subjects: { writes: String } }
  const holders = ['a', 'b']
  const topology = new Topology({ shards: 1, groups: 1 })
  const router = { topology, holders: () => holders, incarnationOf: () => 1 } as unknown as Router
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
  return { time, forwarder, holders, put, next }
}

test('puts of the same fields coalesce, and share their outcome (SPEC K12)', async t => {
  const { put, next, forwarder } = writer()
  const calls = [put('k', { n: 1 }), put('l', { n: 1 }), put('k', { n: 2 }), put('l', { n: 2 })]
  const batch = await next()
  t.deepEqual(batch.shown, [['k', { n: 2 }], ['l', { n: 2 }]])
  t.is(forwarder.onTheirWay, 4)
  batch.answer([null, REFUSED])
  t.deepEqual(await Promise.all(calls), ['taken', 'FIELD_KIND no', 'taken', 'FIELD_KIND no'])
  t.is(forwarder.onTheirWay, 0)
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

test('a delete takes the puts of its record out of a full batch (SPEC T2)', async t => {
  const { put, next } = writer({ maxWritesPerBatch: 2 })
  const [, refused] = [put('k', { n: 1 }), put('l', { n: 2 }), put('m', { n: 3 }), put('k', {})]
  t.deepEqual((await next()).shown, [['k', { n: 1 }], ['k', {}]])
  const rest = await next()
  t.deepEqual(rest.shown, [['l', { n: 2 }]])
  rest.answer([REFUSED])
  t.is(await refused, 'FIELD_KIND no')
})

test('a put is not dated anew above a later one that was answered first (SPEC T2)', async t => {
  const { put, next } = writer()
  void put('k', { n: 1 })
  const first = await next()
  const later = put('k', { n: 2 })
  const second = await next()
  second.answer([null])
  await later
  first.answer([{ ...REFUSED, above: second.writes[0]?.version }])
  t.is((await next()).writes[0]?.version, first.writes[0]?.version)
})

test('puts and reads follow a put to a holder that is no longer the first', async t => {
  const { put, next, holders, forwarder, time } = writer()
  const taken = put('read', { n: 1 })
  const first = await next()
  t.is(forwarder.holderToRead('read'), 'a')
  first.answer([null])
  await taken
  void put('k', { n: 1 })
  await next()
  holders.reverse()
  void put('k', { n: 2 })
  t.is((await next()).to, 'a')
  t.is(forwarder.holderToRead('read'), 'a')
  await time.advance(1000)
  t.is(forwarder.holderToRead('read'), undefined)
})

test('puts go to the next holder as they were, and end in their time (SPEC K1)', async t => {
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

test('a put that was kept back is dated above an earlier one dated anew (SPEC T2)', async t => {
  const { put, next } = writer()
  void put('k', { b: 'first' })
  const first = await next()
  for (const fields of [{ a: undefined }, { a: 1, b: 'second' }, { a: 2 }]) void put('k', fields)
  const unset = await next()
  first.answer([{ ...REFUSED, above: first.writes[0]?.version }])
  const again = await next()
  unset.answer([null])
  const versions = [...again.writes, ...(await next()).writes].map(({ version }) => version)
  t.is(versions.length, 3)
  t.deepEqual(versions, versions.toSorted((a, b) => a - b))
})

test('a read follows the last holder of a record, also of a large batch', async t => {
  const { put, next, holders, forwarder } = writer()
  for (const count of [1000, 1, 1000, 1000]) {
    const calls = Array.from({ length: count }, (_, i) => put(`k${i}`, { i }))
    const batch = await next()
    batch.answer([null, count - 1])
    await Promise.all(calls)
    t.is(forwarder.holderToRead('k0'), holders[0])
    holders.reverse()
  }
})
