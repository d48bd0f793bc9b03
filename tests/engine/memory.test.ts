/** A shard keeps nothing in memory of the long texts that its callers have. */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import test from 'ava'
import { HybridClock } from '../../engine/base/hlc.js'
import { limits } from '../../engine/limits.js'
import { NO_ROW } from '../../engine/row/row.js'
import { unsetting, checkOperations, type Write } from '../../engine/write/write.js'
import { systemPorts } from '../../node/system.js'
import { RecordClock } from '../../replication/writes/write-versions.js'
import { openShard, put } from './shards.js'

const MIB = 2 ** 20

function heapBytes (): number {
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc') as () => void
  collect()
  return process.memoryUsage().heapUsed
}

function operate (key: string, operation: unknown): Write {
  const operations = checkOperations([operation], limits)
  return { key, version: 2, stamp: 2, row: NO_ROW, operations }
}

test('a record does not keep the long texts that its key and values were cut out of', t => {
  const shard = openShard(1)
  const before = heapBytes()
  for (let i = 0; i < 60; i++) {
    const text = Buffer.alloc(MIB, `${i} a line of a large file, `).toString()
    const key = text.slice(i, i + 40)
    const value = text.slice(100, 150)
    const sequenced = { kind: 'sequenced', field: 'source', sequence: 1, value: [value] }
    shard.write(
      i % 3 === 0
        ? put(key, 1, { title: value })
        : operate(key, i % 3 === 1 ? { kind: 'add', field: 'tags', element: value } : sequenced)
    )
    if (i % 2 === 0) shard.flush()
  }
  t.true(shard.index.size > 40)
  const grownBytes = heapBytes() - before
  t.true(grownBytes < 5 * MIB, `${Math.round(grownBytes / MIB)} MiB`)
})

test('a record of objects does not keep the values that it had while it was packed', t => {
  const shard = openShard(1)
  const before = heapBytes()
  for (let i = 0; i < 2000; i++) {
    shard.write(put(`k${i}`, 1, { title: `the title of record ${i}` }))
    shard.write(put(`k${i}`, 2, { body: 'x'.repeat(10_000) }))
    shard.write({ key: `k${i}`, version: 3, stamp: 3, row: unsetting(['body']) })
    shard.flush()
    shard.deltas.length = 0
  }
  const grownBytes = heapBytes() - before
  t.true(grownBytes < 5 * MIB && shard.index.size > 0, `${Math.round(grownBytes / MIB)} MiB`)
})

test('neither lookups nor recent writes keep the texts that their keys were cut out of', t => {
  const shards = Array.from({ length: 30 }, () => openShard(1))
  const records = new RecordClock(new HybridClock(systemPorts.clock, limits), limits)
  const before = heapBytes()
  shards.forEach((shard, i) => {
    const key = Buffer.alloc(MIB, `${i} a line of a large file, `).toString().slice(0, 40)
    shard.write(put(key, records.next(key), { n: i }))
    shard.get(key)
  })
  const grownBytes = heapBytes() - before
  t.true(grownBytes < 5 * MIB && records.next('k') > shards.length, `${grownBytes / MIB} MiB`)
})
