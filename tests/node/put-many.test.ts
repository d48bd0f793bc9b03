/** Many puts in one call, from a client and on a node that holds some of the records. */
import test, { type ExecutionContext } from 'ava'
import { KindError, TimeoutError, WriteConcernError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import { NO_ROW } from '../../engine/row/row.js'
import { FlushEpoch, WriteCall } from '../../node/cache/pending-writes.js'
import { CACHE, startCluster } from '../support/cluster.js'

const recordsOf = (count: number, keys = count) =>
  Array.from({ length: count }, (_, n) => [`k${n % keys}`, { n }] as const)

for (const where of ['client', 'node']) {
  async function open (t: ExecutionContext) {
    const cluster = await startCluster(t, ['a', 'b', 'c'], { replicas: 2 })
    const cache = where === 'node' ? cluster.node('a').cache(CACHE) : await cluster.client('far')
    return { cache, time: cluster.time }
  }

  test(`on a ${where}, the last record of a key counts at each ack (SPEC K10)`, async t => {
    const { cache, time } = await open(t)
    for (const [i, ack] of (['buffered', 'durable', 'all', { durable: 2 }] as const).entries()) {
      const records = recordsOf(1500 + i, 50)
      await time.wait(cache.putMany(records, { ack }))
      const last = new Map(records)
      t.deepEqual(await time.wait(cache.getMany([...last.keys()])), [...last.values()])
    }
  })

  test(`on a ${where}, a putMany that throws has sent nothing (SPEC K10)`, async t => {
    const { cache, time } = await open(t)
    t.throws(() => cache.putMany([...recordsOf(2), ['bad', { n: NaN }]]), {
      code: 'VALUE_REFUSED',
      message: /index 2 of putMany: field n is NaN/
    })
    t.throws(() => cache.putMany(recordsOf(limits.maxRecordsPerCall + 1)), {
      code: 'LIMIT_EXCEEDED'
    })
    for (const odd of [{ k0: { n: 1 } }, [['k0', { n: 1 }, { at: 1 }]], 'k0']) {
      t.throws(() => cache.putMany(odd as never), { instanceOf: TypeError })
    }
    await time.wait(cache.putMany([]))
    await time.wait(cache.flush())
    t.is(await time.wait(cache.get('k0')), undefined)
  })

  test(`on a ${where}, a record that is refused holds no other back (SPEC K10)`, async t => {
    const { cache, time } = await open(t)
    await time.wait(cache.increment('k0', 'n', 7, { ack: 'all' }))
    const failureOf = (count: number) => time.wait(t.throwsAsync(cache.putMany(recordsOf(count))))
    t.like(await failureOf(1), { code: 'FIELD_KIND', changed: 'no' })
    t.like(await failureOf(40), { code: 'FIELD_KIND', changed: 'maybe' })
    t.deepEqual(await time.wait(cache.getMany(['k0', 'k39'])), [{ n: 7 }, { n: 39 }])
    t.like(await time.wait(t.throwsAsync(cache.flush())), { failed: 2, writes: [{ key: 'k0' }] })
  })
}

test('a putMany that finds no capacity for all waits for it (SPEC K10)', async t => {
  const cluster = await startCluster(t, ['a'], { replicas: 1 })
  const client = await cluster.client('far')
  for (let n = 1; n < limits.maxWritesInFlight; n++) void client.put(`other${n}`, { n })
  await cluster.time.wait(client.putMany(recordsOf(2)))
  t.deepEqual(await cluster.time.wait(client.getMany(['k0', 'k1'])), [{ n: 0 }, { n: 1 }])
})

test('a call says that its writes stand only where all of them do (SPEC K10)', async t => {
  const context = { name: CACHE, slicer: { giveWay: async () => {} }, onWriteFailed: () => {} }
  const call = new WriteCall(context, new FlushEpoch(limits))
  const errors = [new WriteConcernError('2', 1, 2, 1), new KindError(''), new TimeoutError('', 1)]
  errors.forEach(() => call.begun())
  for (const error of errors) call.failed({ key: 'k', version: 1, stamp: 1, row: NO_ROW }, error)
  t.like(await t.throwsAsync(call.done), { code: 'TIMEOUT', changed: 'maybe', retryable: true })
})
