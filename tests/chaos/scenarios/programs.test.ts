/** The oracle of a program that writes its records in turn looks at each of them. */
import test from 'ava'
import { lostWrites } from '../../../verification/chaos/scenarios-nodes.js'

test('each record shows its last acknowledged write, or a later one', t => {
  t.deepEqual(lostWrites([6, 7, 5], 7), [])
  t.deepEqual(lostWrites([9, 7, 8], 7), [])
  t.deepEqual(lostWrites([0, 1, 0], 1), [])
})

test('one record that is far ahead does not cover for others', t => {
  t.deepEqual(lostWrites([99, 4, 0], 7), [
    'loop1 shows write 4 instead of 7',
    'loop2 shows write 0 instead of 5'
  ])
  t.deepEqual(lostWrites([7, 7, 5], 7), ['loop0 shows write 7 instead of 6'])
})
