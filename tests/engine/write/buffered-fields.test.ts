/** The next write of a feed takes the object of its last one. A replica makes new ones. */
import test from 'ava'
import { entriesOf } from '../../../engine/record/record.js'
import { SimRandom } from '../../../sim/random.js'
import { describeSeed, pickSeed } from '../../support/ports.js'
import { assertWhole, del, dump, openShard, openSmallChunkedShard, put,
  replace } from '../shards.js'

const FEEDS = [['a', 'b'], ['c'], ['d', 'e'], ['b', 'c']] as const

test('the next write of a feed makes no entry, wherever the last one stood in its record', t => {
  const shard = openShard(1)
  for (const [i, name] of ['a', 'b', 'c'].entries()) shard.write(put('k', i + 1, { [name]: 0 }))
  const entries = new Set(entriesOf(shard.index.get('k')))
  for (const [i, name] of ['b', 'a', 'a', 'c'].entries()) {
    if (i % 2 === 0) shard.flush()
    shard.write(put('k', i + 10, { [name]: i + 1 }))
    t.true(entriesOf(shard.index.get('k')).every(entry => entries.has(entry)))
  }
  t.deepEqual(shard.get('k'), { a: 3, b: 1, c: 4 })
  assertWhole(t, shard)
})

test('feeds in any order leave the latest value of each field, on a replica too (SPEC E3)', t => {
  const seed = pickSeed()
  t.log(describeSeed(seed))
  const random = new SimRandom(seed)
  const [owner, replica] = [openSmallChunkedShard(1), openSmallChunkedShard(2)]
  const latest = new Map<string, { readonly version: number, readonly value?: number }>()
  for (let step = 1; step <= 3000; step++) {
    const version = step + random.int(0, 3) // some come late, and some tie
    const names: readonly string[] = FEEDS[random.int(0, 9) === 0 ? 3 : random.int(0, 2)] ?? []
    const fields = Object.fromEntries(names.map(name => [name, step]))
    const kind = random.int(0, 30)
    const write = kind === 0
      ? del('k', version, step)
      : (kind === 1 ? replace : put)('k', version, fields, step)
    owner.write(write)
    for (const name of kind < 2 ? FEEDS.flat() : names) {
      if (version < (latest.get(name)?.version ?? 0)) continue
      latest.set(name, kind > 0 && names.includes(name) ? { version, value: step } : { version })
    }
    const values = [...latest].flatMap(([name, { value }]) =>
      value === undefined ? [] : [[name, value]]
    )
    t.deepEqual(owner.get('k') ?? {}, Object.fromEntries(values), `step ${step}`)
    if (random.int(0, 3) > 0) continue
    assertWhole(t, owner)
    for (const delta of owner.deltas.splice(0)) replica.merge(delta)
    t.deepEqual(dump(replica), dump(owner))
    t.deepEqual(replica.encode(), owner.encode())
  }
})
