/** A destroyed disk excuses a write with the default concern only if no other disk has it. */
import test from 'ava'
import { limits } from '../../../engine/limits.js'
import { soleKeys } from '../../../verification/sim/inspection.js'
import { Model } from '../../../verification/sim/oracle-registers.js'
import type { SimDisk } from '../../../verification/sim/world-disk.js'
import { openShard, put } from '../../engine/shards.js'

const PLACE = 'alpha/offers'

/** The deltas of the puts to `first` and `second`, and a disk with some of them. */
function scenario () {
  const shard = openShard(1)
  for (const key of ['first', 'second']) {
    shard.write(put(key, 1, { a: 1 }))
    shard.flush()
  }
  return (from: number, to: number): SimDisk => {
    const blobs = { shard: shard.shard, snapshot: null, blocks: [] }
    const written = () => ({ ...blobs, deltas: shard.deltas.slice(from, to) })
    return { written, everWritten: () => [written()] } as unknown as SimDisk
  }
}

test('a disk has the only copy of what no other disk has seen', t => {
  const diskOf = scenario()
  t.deepEqual(soleKeys(diskOf(0, 2), [], limits), new Set(['first', 'second']))
  t.deepEqual(soleKeys(diskOf(0, 2), [diskOf(0, 0), diskOf(0, 1)], limits), new Set(['second']))
  t.deepEqual(soleKeys(diskOf(0, 2), [diskOf(0, 2)], limits), new Set())
  t.is(soleKeys(diskOf(1, 2), [diskOf(0, 2)], limits), undefined, 'it cannot be read')
})

test('a lost write is a mistake unless a destroyed disk had its only copy', t => {
  const model = new Model()
  for (const key of ['first', 'second']) {
    const write = { place: PLACE, key, fields: ['a'], order: 0, needed: 1, submittedMs: 0 }
    Object.assign(model.submit({ ...write, concern: 'in-sync' }), { outcome: 'acked', ackedMs: 1 })
  }
  const loss = { place: PLACE, machine: 'a', fromMs: 0, atMs: 5, destroyed: true }
  model.losses = [{ ...loss, soleKeys: new Set(['second']) }]
  t.regex(model.check(PLACE, 'first', undefined, true) ?? '', /first\.a is missing/)
  t.is(model.check(PLACE, 'second', undefined, true), null)
  model.losses.push({ ...loss, machine: 'b', atMs: 9, soleKeys: new Set(['first']) })
  t.is(model.check(PLACE, 'first', undefined, true), null)
})
