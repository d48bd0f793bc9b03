/** Which nodes tell consumers what has changed. */
import test from 'ava'
import { limits } from '../../../../engine/limits.js'
import { poll } from '../../../../pubsub/requests/answer/poll.js'
import type { Phase } from '../../../../replication/membership/phase-names.js'
import type { Replicator } from '../../../../replication/replicator.js'
import { openShardSet } from '../../../support/open-shard-set.js'
import { decodeChanges } from '../../../../pubsub/requests/change-bytes.js'

function pollIn (phase: Phase, hasSharedTime: boolean): number | undefined {
  const { shards, put } = openShardSet(1, { shards: 1, groups: 1 })
  put('k', { n: 1 })
  const held = { has: () => true, phase: () => phase, lack: () => 'it lacks something' }
  const parts = { cache: 'prices', shards, topology: shards.topology, held, hasSharedTime }
  const replicator = parts as unknown as Replicator
  const [page] = poll(replicator, { cache: 'prices', shards: [[0, null]], limit: 10 }, limits)
  return page === undefined ? undefined : decodeChanges(page.changes, 0, limits).length
}

test('a node that may lack something tells of changes, once it has heard another (SPEC T3)', t => {
  for (const phase of ['syncing', 'stale', 'stray'] as const) {
    t.is(pollIn(phase, true), 1)
    t.throws(() => pollIn(phase, false), { message: 'it lacks something' }, phase)
  }
  for (const phase of ['ready', 'leaving'] as const) t.is(pollIn(phase, false), 1)
})

// A placement group that waits for a lost store had kept all others from being read.
test('a group of which nothing may be told holds up no other (SPEC C12, T3)', t => {
  const { shards, put } = openShardSet(1, { shards: 2, groups: 2 })
  for (const key of ['a', 'b', 'c', 'd', 'e', 'f']) put(key, { n: 1 })
  const held = { has: () => true, phase: (group: number) => group === 0 ? 'syncing' : 'ready' }
  const parts = { cache: 'prices', shards, topology: shards.topology, held, hasSharedTime: false }
  const [waiting, ready] = poll(
    parts as unknown as Replicator,
    { cache: 'prices', shards: [[0, null], [1, null]], limit: 10 },
    limits
  )
  t.like(waiting, { shard: 0, behind: true, unproven: true })
  t.true(decodeChanges(ready?.changes as Uint8Array, 1, limits).length > 0)
})
