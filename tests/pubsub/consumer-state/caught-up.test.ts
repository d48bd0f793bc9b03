/** When a member may say that it is caught up. */
import test from 'ava'
import { limits } from '../../../engine/limits.js'
import { hintCheckIntervalMs } from '../../../engine/timing.js'
import type { ConsumerContext } from '../../../pubsub/context.js'
import { Topology } from '../../../engine/topology/topology.js'
import { CaughtUp, MAX_UNSURE_AT_HINT } from '../../../pubsub/consumer/shard-reader.js'
import { MemberShare } from '../../../pubsub/consumer/share.js'

test('a member is not caught up while an assignment waits for its next batch (SPEC C17)', t => {
  const share = new MemberShare(new Topology({ shards: 2, groups: 2 }), () => {})
  const caughtUp = new CaughtUp({
    share,
    get shardCount () {
      return share.shardCount
    }
  })
  const readToTheEnd = (slices: readonly number[]): void =>
    caughtUp.note([], { inSync: share.shardsOf(slices), notInSync: [] })
  share.assigned([[0, 1]])
  readToTheEnd(share.apply().gained)
  share.isStable = share.assigned([[0, 1], [1, 2]])
  t.false(caughtUp.report().isCaughtUp)
  readToTheEnd(share.apply().gained)
  t.true(caughtUp.report().isCaughtUp)
})

test('many shards of an unproven replica are not all asked for at each hint (SPEC C12)', t => {
  const pace = { heartbeatMs: 100, failureTimeoutMs: 1000 }
  let nowMs = 0
  const ports = { clock: { monotonicMs: () => nowMs } }
  const context = { limits, pace: () => pace, ports } as unknown as ConsumerContext
  const notInSync = Array.from({ length: MAX_UNSURE_AT_HINT + 1 }, (_, shard) => shard)
  const caughtUp = new CaughtUp({ shardCount: notInSync.length, share: undefined })
  const asked = [0, 1, hintCheckIntervalMs(pace)].map(atMs => {
    nowMs = atMs
    caughtUp.note([], { inSync: [], notInSync })
    return caughtUp.takeUnsure(context)
  })
  t.deepEqual(asked, [notInSync, [], notInSync])
})
