import test from 'ava'
import { limits, limitsWith } from '../../../engine/limits.js'
import { NO_ROW, rowOf } from '../../../engine/row/row.js'
import { decodeWrites, encodeWrites, type Write } from '../../../engine/write/write.js'

const SENDER = 7
const WRITES: readonly Write[] = [
  { key: 'a', version: 1000, stamp: 1000, row: rowOf({ price: 2.5, old: undefined }) },
  { key: 'a', version: 900, stamp: 1001, row: rowOf({ price: 3 }), clears: true, expires: 2000 },
  { key: 'gone', version: 2 ** 50, stamp: 2 ** 50, row: NO_ROW },
  {
    key: 'n',
    version: 1002,
    stamp: 1002,
    row: NO_ROW,
    operations: [{ kind: 'increment', field: 'n', by: -1.5 }],
    entered: { writer: SENDER, sequence: 12 }
  },
  {
    key: 'n',
    version: 1002,
    stamp: 1002,
    row: NO_ROW,
    operations: [{ kind: 'add', field: 's', element: 'x' }],
    entered: { writer: 3039422992, sequence: 7288582589067294 }
  }
]

test('writes arrive as they were sent: registers, deletes, operations and who made them', t => {
  const arrived = decodeWrites(encodeWrites(WRITES, SENDER), SENDER, limits)
  // Shapes are shared by the process and count their reads, so compare only what they describe.
  const plain = ({ row, ...rest }: Pick<(typeof arrived)[number], 'row'>) => ({
    ...rest,
    row: [row?.shape.text, row?.bytes]
  })
  t.deepEqual(arrived.map(({ hasOwnKey: _, ...write }) => plain(write)), WRITES.map(plain))
})

test('times of one batch may lie as far apart as times can be', t => {
  const last = Number.MAX_SAFE_INTEGER
  const writes = [
    { key: 'a', version: 0, stamp: last, row: rowOf({ price: 1 }), expires: last },
    { key: 'b', version: last, stamp: 0, row: rowOf({ price: 1 }), expires: 1 }
  ]
  t.deepEqual(decodeWrites(encodeWrites(writes, SENDER), SENDER, limits), writes)
})

test('a batch of more writes than are allowed is refused (SPEC B1)', t => {
  const two = limitsWith({ maxWritesPerBatch: 2 })
  t.throws(() => decodeWrites(encodeWrites(WRITES, SENDER), SENDER, two), {
    instanceOf: RangeError,
    message: '5 writes in one batch'
  })
})

test('bytes that no writer could have sent are refused, wherever they are cut or changed', t => {
  const bytes = encodeWrites(WRITES, SENDER)
  for (let length = 0; length < bytes.length; length++) {
    t.throws(() => decodeWrites(bytes.slice(0, length), SENDER, limits), { instanceOf: RangeError })
  }
  for (let at = 0; at < bytes.length; at++) {
    for (const byte of [0, 0x7f, 0xff]) {
      const forged = Uint8Array.from(bytes)
      forged[at] = byte
      try {
        decodeWrites(forged, SENDER, limits)
      } catch (error) {
        t.true(error instanceof RangeError, `byte ${at} is ${byte}: ${String(error)}`)
      }
    }
  }
})

test('operations that cannot be decoded are those of their write alone', t => {
  const forged = Buffer.from(
    '01020208746f537472696e6702c39f0280808080802012026b3000ffbfffffff3f001d81a3446b696e64696' +
      '96e6372656d656e74656669656c64616e6262790006026b35f1ffffffff3f05000e1a85199bcdfb43890c' +
      'bcaa800000',
    'hex'
  )
  t.is(decodeWrites(forged, SENDER, limits)[0]?.operations, null)
})

test('a writer that is no incarnation is refused before its writes are (SPEC E6)', t => {
  for (const writer of [0, 2 ** 32]) {
    const bytes = encodeWrites([{
      key: 'k',
      version: 1,
      stamp: 1,
      row: NO_ROW,
      operations: [{ kind: 'add', field: 's', element: 'x' }],
      entered: { writer, sequence: 1 }
    }], SENDER)
    t.throws(() => decodeWrites(bytes, SENDER, limits), { message: /invalid incarnation id/ })
  }
})
