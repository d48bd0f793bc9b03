import test from 'ava'
import { limits } from '../../../engine/limits.js'
import { TURN_BUDGET_MS } from '../../../engine/time-slices.js'
import { Topology } from '../../../engine/topology/topology.js'
import type { CacheContext } from '../../../replication/contexts.js'
import { ExpirySweep, EXPIRY_SWEEP_MS,
  type ExpirySweepParts } from '../../../replication/maintenance/maintenance.js'
import { VirtualTime } from '../../support/virtual-time.js'

/** The shards that are looked at before a second round is due. Each takes a whole turn. */
async function sweptWith (expiredInEach: number): Promise<number[]> {
  const time = new VirtualTime(1)
  const plain = time.ports('a')
  const swept: number[] = []
  const monotonicMs = (): number => time.nowMs + swept.length * TURN_BUDGET_MS
  const context = {
    limits,
    topology: new Topology({ shards: 4, groups: 2 }),
    ports: { ...plain, clock: { monotonicMs } },
    membership: { time: { isShared: true } }
  }
  const expire = (shard: number): number => {
    swept.push(shard)
    return expiredInEach
  }
  const held = { all: [0, 1], phase: () => 'ready', owners: () => [] }
  const parts = { held, shards: { expire } } as unknown as ExpirySweepParts
  const sweep = new ExpirySweep(context as unknown as CacheContext, parts)
  await time.advance(EXPIRY_SWEEP_MS * 1.9)
  sweep.close()
  return swept
}

test('a sweep for expiries that takes several turns comes to its end, and pauses', async t => {
  t.deepEqual(await sweptWith(0), [0, 2, 1, 3])
})

test('a shard in which something expires all the time holds up no other (SPEC C10)', async t => {
  t.deepEqual(await sweptWith(1), [0, 2, 1, 3])
  t.deepEqual((await sweptWith(limits.maxExpiredPerSweep)).slice(0, 6), [0, 2, 1, 3, 0, 2])
})
