/** Which placement groups have only what came while a node was their owner for a moment. */
import test from 'ava'
import type { CacheContext } from '../../../replication/contexts.js'
import { HeldGroups } from '../../../replication/groups/held-groups.js'
import type { GroupEvent } from '../../../replication/membership/phases.js'

function isFragmentAfter (...events: ReadonlyArray<GroupEvent | 'fetched'>): boolean {
  const context = {
    cache: 'prices',
    shape: { shards: 1, groups: 1, replicas: 1 },
    self: {},
    membership: { selfChanged () {} },
    onEvent () {}
  }
  const held = new HeldGroups(context as unknown as CacheContext, {} as never, {} as never)
  for (const event of events) {
    if (event === 'fetched') held.fetchedWhole(0)
    else held.apply(0, event)
  }
  return held.isFragment(0)
}

test('a group that began empty is a fragment until it is whole or dropped (SPEC R4)', t => {
  t.true(isFragmentAfter('owned', 'disowned'))
  t.false(isFragmentAfter('owned', 'fetched', 'disowned'))
  t.false(isFragmentAfter('owned', 'synced', 'cut-off', 'left-behind', 'disowned'))
  t.false(isFragmentAfter('owned', 'disowned', 'handed-over'))
})

test('a group that the store had is no fragment (SPEC R4)', t => {
  t.false(isFragmentAfter('restored', 'owned', 'disowned'))
})
