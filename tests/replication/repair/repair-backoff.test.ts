/** Peers and placement groups that are left alone for a while. */
import test from 'ava'
import type { CacheContext } from '../../../replication/contexts.js'
import { RepairBackoff } from '../../../replication/repair/exchange.js'
import { VirtualTime } from '../../support/virtual-time.js'

test('a group backs off once a peer that has to fetch first does not (SPEC R14)', async t => {
  const time = new VirtualTime(1)
  const membership = { pace: { heartbeatMs: 500, failureTimeoutMs: 3000 } }
  const context = { ports: time.ports('a'), membership } as unknown as CacheContext
  const rest = new RepairBackoff(context, { blockedBy: () => null })
  for (let i = 0; i < 6; i++) {
    rest.below('b', 0)
    t.false(rest.isGroupInBackoff('b', 0))
    await time.advance(500)
  }
  rest.below('b', 0)
  t.true(rest.isGroupInBackoff('b', 0))
  await time.advance(10_000)
  rest.fetched('b', 0)
  rest.below('b', 0)
  t.false(rest.isGroupInBackoff('b', 0), 'it counts anew')
})
