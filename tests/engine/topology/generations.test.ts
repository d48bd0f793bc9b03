import test from 'ava'
import { forgottenAt, isStart, startOf, type Cursor } from '../../../engine/cursor.js'
import { writerSummaryOf,
  expandWriterSummaries } from '../../../engine/tombstones/writer-summaries.js'
import { decodeHorizon, encodeHorizon, NO_HORIZON } from '../../../engine/tombstones/horizon.js'
import { limits } from '../../../engine/limits.js'
import { inheritCursors, shiftedHorizon } from '../../../engine/split.js'
import { Generations, isHistory, isSameTopology,
  Topology } from '../../../engine/topology/topology.js'

/** Shards 1 and 2 are merged into 3. */
const MERGED = new Topology({ shards: 1, groups: 1, history: 'sm' })

function at (shard: number, clock: number, generation = 0): Cursor {
  const seen = new Map([[70, clock]])
  return { ...startOf(shard, generation), seen, readDependency: seen }
}

test('each key has one way from each of its parents, and no two ways meet (SPEC R60)', t => {
  for (const history of ['sm', 'smsm', 'ssmm', 'ssmsm']) {
    const generations = new Generations(3, history)
    for (let i = 0; i < 100; i++) {
      const key = `k${i}`
      for (let age = 0; age <= history.length; age++) {
        const parent = generations.shardAfter(age, key)
        const ways = generations.routesOf(parent).map(String)
        const own = [generations.shardAfter(history.length, key), generations.shiftOf(parent, key)]
        t.true(ways.includes(String(own)) && new Set(ways).size === ways.length)
      }
    }
  }
})

test('histories that have parted are of different caches (SPEC R65)', t => {
  const merged = { shards: 4, groups: 1, history: 'sm' }
  t.true(isSameTopology(merged, { shards: 8, groups: 1, history: 's' }))
  t.false(isSameTopology(merged, { shards: 16, groups: 1, history: 'ss' }))
  t.deepEqual(['', 'sms', 'm', 'smm', 'x'].map(isHistory), [true, true, false, false, false])
})

test('the cursors of siblings stand side by side, and a start takes both (SPEC R64)', t => {
  const merged = (...cursors: Cursor[]) => inheritCursors(cursors, MERGED)[0] as Cursor
  t.deepEqual([...merged(at(1, 5), at(2, 9)).seen], [[70, 5], [71, 9]])
  t.deepEqual([...merged(at(2, 9)).seen], [[71, 9]])
  const anew = merged(startOf(1, 1), at(2, 9, 5))
  t.true(isStart(anew) && anew.generation > merged(at(1, 5), at(2, 9, 5)).generation)
  t.deepEqual(merged(forgottenAt(1, 8e14), forgottenAt(2, 8e14)), forgottenAt(3, 8e14))
})

test('a shifted GC horizon still tells the members of its writer summaries (SPEC R60)', t => {
  const writerSummary = writerSummaryOf(new Map([[70, 5], [90, 2]]))
  const horizon = {
    ...NO_HORIZON,
    below: new Map([[writerSummary.id, writerSummary.height]]),
    eras: [writerSummary]
  }
  const { eras, below } = decodeHorizon(encodeHorizon(shiftedHorizon(horizon, 1)), limits)
  const all = expandWriterSummaries(eras, below)
  t.deepEqual([71, 91, 70, writerSummary.id].map(id => all.get(id)), [5, 2, undefined, undefined])
})
