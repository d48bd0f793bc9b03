/** Reads of a record that has many entries, at its replica. */
import test, { type ExecutionContext } from 'ava'
import { startCluster } from '../../support/cluster.js'
import { rowWith } from '../../../engine/record/reading.js'
import { fieldsIn, NO_ROW } from '../../../engine/row/row.js'
import { openShard, put } from '../shards.js'
import type { Entry } from '../../../engine/record/entry.js'
import type { Transport } from '../../../replication/transport/transport.js'
import { TimeSlicer } from '../../../engine/time-slices.js'

async function withLargeSet (t: ExecutionContext) {
  const cluster = await startCluster(t, ['a'], { replicas: 1 })
  const [{ time }, cache] = [cluster, cluster.cache('a')]
  for (let i = 0; i < 100; i++) {
    await time.wait(Promise.all([cache.addToSet('k', 's', i), cache.flush()]))
  }
  return { cluster, time, cache }
}

test('one element of a large set is found without the others (SPEC B9)', async t => {
  const { time, cache } = await withLargeSet(t)
  await time.wait(Promise.all([cache.removeFromSet('k', 's', 7), cache.put('k', { n: 1 })]))
  const asked = [0, 7, '8', 100].map(element => cache.hasElement('k', 's', element))
  t.deepEqual(await time.wait(Promise.all(asked)), [true, false, false, false])
  await t.throwsAsync(time.wait(cache.hasElement('k', 'n', 1)), { message: /is not a set/ })
})

test('a loop of reads of a large set gives way once the time slice is over (SPEC B6)', async t => {
  const { time, cache } = await withLargeSet(t)
  const isOver = Object.getOwnPropertyDescriptor(
    TimeSlicer.prototype,
    'isOver'
  ) as PropertyDescriptor
  TimeSlicer.prototype.isOver = () => true
  let reads = 0
  const all = Array.from({ length: 8 }, () => cache.get('k').then(() => reads++))
  Object.defineProperty(TimeSlicer.prototype, 'isOver', isOver)
  await Promise.resolve()
  t.is(reads, 1)
  await time.wait(Promise.all(all))
})

test('a client is not sent a large set to learn whether something is there (SPEC B9)', async t => {
  const { cluster, time, cache } = await withLargeSet(t)
  const client = await cluster.client('c')
  const transport = cluster.transports.get('a') as Transport
  const [publish, sizes] = [transport.publish.bind(transport), [] as number[]]
  transport.publish = (subject, bytes, replyTo) => {
    if (subject.startsWith('_INBOX')) sizes.push(bytes.length)
    return publish(subject, bytes, replyTo)
  }
  const ask = () =>
    time.wait(Promise.all([
      client.has('k'),
      cache.has('k'),
      ...[7, 100].map(element => client.hasElement('k', 's', element))
    ]))
  t.deepEqual(await ask(), [true, true, true, false])
  t.true(sizes.length === 3 && Math.max(...sizes) < 100, sizes.join())
  for (let i = 0; i < 100; i++) {
    await time.wait(Promise.all([cache.removeFromSet('k', 's', i), cache.flush()]))
  }
  t.deepEqual(await ask(), [false, false, false, false])
})

test('an index is given its fields of a record, and not the set beside them (SPEC B9)', t => {
  const shard = openShard(1)
  shard.write(put('k', 1, { price: 3, title: 'x' }))
  const operations = [{ kind: 'add', field: 's', element: 1 }, {
    kind: 'increment',
    field: 'n',
    by: 2
  }] as const
  shard.write({ key: 'k', version: 2, stamp: 2, row: NO_ROW, operations })
  const row = rowWith(shard.index.get('k') as Entry, ['price', 'n', 'absent'])
  t.deepEqual(fieldsIn(row), { price: 3, n: 2 })
})
