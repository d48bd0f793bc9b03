import test from 'ava'
import { changesSince, type ChangedRecord } from '../../../engine/changes.js'
import { limits } from '../../../engine/limits.js'
import { NO_ROW, rowOf } from '../../../engine/row/row.js'
import { startOf } from '../../../engine/cursor.js'
import { openShard, put } from '../../engine/shards.js'
import { decodeChanges, encodeChanges } from '../../../pubsub/protocol/codecs.js'

const whole = (key: string, version: number, fields: Parameters<typeof rowOf>[0]) => {
  const row = rowOf(fields)
  return { key, version, row, deleted: row === NO_ROW, changed: row.shape.names }
}

test('changes arrive as they were sent: whole records, parts of them, and deletes', t => {
  const changes: ChangedRecord[] = [
    whole('a', 1000, { price: 2.5, 'stück': 'zwölf', tags: ['x', { y: null }] }),
    whole('a much longer key ü', 990, { price: 3, 'stück': 'elf', tags: [] }),
    { ...whole('b', 2 ** 50, { n: 1, m: 2 }), changed: ['m', 'gone'] },
    { ...whole('c', 0, {}), changed: ['n'] },
    whole('d', 1001, {})
  ]
  const decoded = decodeChanges(encodeChanges(changes), 3, limits)
  t.deepEqual(decoded.map(({ token: _, ...change }) => change), [
    {
      key: 'a',
      shard: 3,
      deleted: false,
      fields: { price: 2.5, 'stück': 'zwölf', tags: ['x', { y: null }] },
      changed: ['price', 'stück', 'tags'],
      version: 1000
    },
    {
      key: 'a much longer key ü',
      shard: 3,
      deleted: false,
      fields: { price: 3, 'stück': 'elf', tags: [] },
      changed: ['price', 'stück', 'tags'],
      version: 990
    },
    {
      key: 'b',
      shard: 3,
      deleted: false,
      fields: { n: 1, m: 2 },
      changed: ['m', 'gone'],
      version: 2 ** 50
    },
    { key: 'c', shard: 3, deleted: true, fields: {}, changed: ['n'], version: 0 },
    { key: 'd', shard: 3, deleted: true, fields: {}, changed: [], version: 1001 }
  ])
})

test('a record of many writes may have more fields than one write', t => {
  const fields = Object.fromEntries(
    Array.from({ length: limits.maxFieldsPerWrite * 3 }, (_, i) => [`f${i}`, i])
  )
  const [change] = decodeChanges(encodeChanges([whole('k', 1, fields)]), 0, limits)
  t.deepEqual(change?.fields, fields)
})

test('bytes that no replica could have sent are refused, wherever they are cut or changed', t => {
  const bytes = encodeChanges([whole('a', 5, { n: 1, s: 'text' }), {
    ...whole('b', 6, { n: 2 }),
    changed: ['n', 'x']
  }])
  for (let length = 0; length < bytes.length; length++) {
    t.throws(() => decodeChanges(bytes.slice(0, length), 0, limits), { code: 'ENVELOPE_REFUSED' })
  }
  for (let at = 0; at < bytes.length; at++) {
    for (const byte of [0, 0x7f, 0xff]) {
      const forged = Uint8Array.from(bytes)
      forged[at] = byte
      try {
        decodeChanges(forged, 0, limits)
      } catch (error) {
        t.like(error, { code: 'ENVELOPE_REFUSED' }, `byte ${at} is ${byte}`)
      }
    }
  }
})

test('a page of records whose names come once is no longer than it may be (SPEC B1)', t => {
  const shard = openShard(1)
  const fields = (i: number) => ({ [`${i}`.padEnd(200, 'ü')]: 1, [`${i}`.padEnd(200, 'x')]: 1 })
  for (let i = 0; i < 500; i++) shard.write(put(`k${i}`, i + 1, fields(i)))
  const page = changesSince(shard, startOf(0), 1000, 50_000)
  const { changes } = page as Extract<typeof page, { outcome: 'changes' }>
  const { length } = encodeChanges(changes)
  t.true(changes.length > 50 && length < 51_000, `${changes.length} changes of ${length} bytes`)
})
