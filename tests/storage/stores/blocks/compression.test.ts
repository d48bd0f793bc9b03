/** Bytes that were never compressed count as damage, and end no start. */
import test from 'ava'
import { compress, decompress } from '../../../../storage/stores/compression.js'

test('a block comes back as it was, and other bytes as none (SPEC S2)', t => {
  const block = new Uint8Array(1000).fill(0xff)
  t.deepEqual(decompress(compress(block)), block)
  t.is(decompress(compress(block).subarray(0, -1)), undefined)
  t.is(decompress(block), undefined)
})
