/** The next write of a feed takes the object of its last one. A replica makes new ones. */
import test from 'ava'
import { SimRandom } from '../../../verification/sim/random.js'
import { describeSeed, pickSeed } from '../../support/ports.js'
import { assertWhole, del, dump, openSmallChunkedShard, put, replace } from '../shards.js'

const FEEDS = [['a', 'b'], ['c'], ['d', 'e'], ['b', 'c']] as const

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
