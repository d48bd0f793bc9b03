import test from 'ava'
import { GapBuffer } from '../../../replication/deltas/inbox.js'

const [ONE, OTHER] = [{}, {}]

/** With capacity for three of its batches. */
function open () {
  const buffer = new GapBuffer({ maxGapBufferBytes: 35_000 })
  const keep = (position: object, ...sequences: number[]): void => {
    for (const sequence of sequences) buffer.keep(position, sequence, [[0, new Uint8Array(10_000)]])
  }
  const kept = (position: object): number[] =>
    [1, 2, 3, 4, 5].filter(sequence => buffer.unmerged(position, sequence) !== undefined)
  return { buffer, keep, kept }
}

test('the oldest batches go first, of whichever position (SPEC R3)', t => {
  const { keep, kept } = open()
  keep(ONE, 1, 2)
  keep(OTHER, 1, 2)
  t.deepEqual([kept(ONE), kept(OTHER)], [[2], [1, 2]])
})

test('batches that are dropped, or come again, give their capacity back', t => {
  const { buffer, keep, kept } = open()
  keep(ONE, 3, 1, 2, 2, 2)
  buffer.dropUpTo(ONE, 2)
  keep(OTHER, 4, 5)
  t.deepEqual([kept(ONE), kept(OTHER)], [[3], [4, 5]])
})

test('a delta that is kept does not hold on to the bytes around it', t => {
  const { buffer } = open()
  buffer.keep(ONE, 1, [[0, Buffer.alloc(65_536).subarray(0, 10)]])
  t.is(buffer.unmerged(ONE, 1)?.[0]?.[1].buffer.byteLength, 10)
})
