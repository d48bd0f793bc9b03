/** The default of `--ack` for the role `writer`, which may ask no node for its status. */
import test from 'ava'
import { mostReplicas } from '../../../cli/members.js'
import { PermissionError } from '../../../engine/errors.js'
import { connect, createNetwork, openNode } from '../../../index.js'
import { consumerPartsOf, type ConsumerParts } from '../../../node/cache/reading/consumer-parts.js'

test('a placement group that has lost a holder lowers no write concern (SPEC I7)', async t => {
  const wiring = { network: createNetwork(), onEvent () {} }
  const caches = { c: { shards: 4, groups: 4, replicas: 2 } }
  const timing = { joinWaitMs: 0, drainTimeoutMs: 0 }
  const node = await openNode({ cluster: 'test', name: 'a', caches, timing }, wiring)
  t.teardown(() => node.close())
  const client = await connect({ cluster: 'test' }, wiring)
  t.teardown(() => client.close())
  client.statusOf = () => Promise.reject(new PermissionError('publish', 'status'))
  t.is(await mostReplicas(client, 'c'), 1)
  // So a new client sees three nodes, between the kill of a fourth and the takeover.
  const { router } = (consumerPartsOf.get(client.cache('c')) as ConsumerParts).readers
  router.holders = group => [['a'], ['a', 'b'], ['b', 'c'], ['c']][group] ?? []
  t.is(await mostReplicas(client, 'c'), 2)
})
