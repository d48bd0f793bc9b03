/** A consumer that goes over to a merged shard. */
import test from 'ava'
import { encodeCursor, startOf } from '../../../engine/cursor.js'
import { LazySet } from '../../../engine/collections.js'
import { limits } from '../../../engine/limits.js'
import { Topology } from '../../../engine/topology/topology.js'
import { CaughtUp, ShardReader } from '../../../pubsub/consumer/shard-reader.js'
import { Positions } from '../../../pubsub/consumer/positions.js'
import type { ConsumerScope } from '../../../pubsub/consumer/scope.js'
import type { CursorSearch } from '../../../pubsub/consumer/start-position.js'
import { followSplit } from '../../../pubsub/consumer/consumer.js'

test('an untold reset of one sibling has the merged shard read again (SPEC R64)', t => {
  const positions = new Positions(new Topology({ shards: 4, groups: 1, history: 's' }), limits)
  const seen = new Map([[7, 5]])
  for (const shard of positions.topology.allShards()) {
    positions.moveTo(shard, encodeCursor({ ...startOf(shard, 1), seen, readDependency: seen }))
  }
  const topology = new Topology({ shards: 2, groups: 1, history: 'sm' })
  const parts = { context: { router: { topology } }, positions, behindShards: new Set() }
  const scope = parts as unknown as ConsumerScope
  const reader = new ShardReader(scope, { write: () => Promise.resolve([]) })
  const untold = new LazySet<number>()
  untold.add(positions.topology.shardAt(0))
  followSplit(
    scope,
    reader,
    { follow () {} } as unknown as CursorSearch,
    new CaughtUp(scope),
    untold
  )
  t.deepEqual([...topology.allShards()].map(shard => positions.isRestarted(shard)), [true, false])
  t.deepEqual([...untold], [], 'it is named once its start is committed')
})
