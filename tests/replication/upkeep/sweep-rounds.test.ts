import test from 'ava'
import { limits } from '../../../engine/limits.js'
import { intervals } from '../../../engine/timing.js'
import { Topology } from '../../../engine/topology/topology.js'
import type { CacheContext } from '../../../replication/contexts.js'
import { ExpirySweep, type ExpirySweepParts } from '../../../replication/upkeep/expiry-sweep.js'
import { VirtualTime } from '../../support/virtual-time.js'

test('a sweep for expiries that takes several turns comes to its end, and rests', async t => {
  const time = new VirtualTime(1)
  const plain = time.ports('a')
  const swept: number[] = []
  const monotonicMs = (): number => time.nowMs + swept.length * intervals.turnBudgetMs
  const context = {
    limits,
    topology: new Topology({ shards: 4, groups: 4 }),
    ports: { ...plain, clock: { monotonicMs } },
    membership: { time: { isShared: true } }
  }
  const expire = (shard: number): number => {
    swept.push(shard)
    return 0
  }
  const held = { all: [0, 1, 2, 3], phase: () => 'ready', owners: () => [] }
  const parts = { held, shards: { expire } } as unknown as ExpirySweepParts
  const sweep = new ExpirySweep(context as unknown as CacheContext, parts)
  await time.advance(intervals.expirySweepMs * 1.9)
  sweep.close()
  t.deepEqual(swept, [0, 1, 2, 3])
})
