import { getHeapStatistics, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import test from 'ava'
import { TransientValueMap } from '../../../engine/base/collections.js'

setFlagsFromString('--expose-gc')
const collect = runInNewContext('gc') as (how?: { type: 'minor' }) => void

test('values are set, replaced and deleted as in a Map', t => {
  const map = new TransientValueMap<string, number>()
  for (const [i, key] of ['a', 'b', 'c', 'a'].entries()) map.set(key, i)
  for (const key of ['b', 'unknown']) map.delete(key)
  t.deepEqual([...map.keys()].map(key => [key, map.get(key)]), [['a', 3], ['c', 2]])
  map.clear()
  t.deepEqual([map.size, map.get('a')], [0, undefined])
})

test('a scavenge frees the values that have left an old map', t => {
  const map = new TransientValueMap<number, string>()
  const bytes = Buffer.alloc(10_000)
  const [count, inFlight] = [2000, 4]
  collect()
  collect()
  const before = getHeapStatistics().used_heap_size
  for (let i = 0; i < count; i++) {
    map.set(i, bytes.toString('latin1'))
    map.delete(i - inFlight)
  }
  collect({ type: 'minor' })
  const keptShare = (getHeapStatistics().used_heap_size - before) / (count * bytes.length)
  t.true(keptShare < 0.05, `${keptShare} of the values is kept`)
})
