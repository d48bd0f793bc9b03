/** `expectNodes` holds until the cache has begun, whatever happens to the node meanwhile. */
import test from 'ava'
import { Cluster } from '../../support/cluster.js'

test('a node that is stopped while it waits for expectNodes waits again (SPEC R20)', async t => {
  const cluster = new Cluster(t, { expectNodes: 2 })
  for (let start = 0; start < 2; start++) {
    const node = await cluster.startNode('a')
    await cluster.time.advance(20_000)
    t.regex(node.waitsFor ?? 'ready', /is waiting for 1 more node/)
    await cluster.close('a')
  }
})

test('nodes that stop together while they wait for a third wait again (SPEC R20)', async t => {
  const cluster = new Cluster(t, { expectNodes: 3 })
  for (let start = 0; start < 2; start++) {
    const nodes = await Promise.all(['a', 'b'].map(name => cluster.startNode(name)))
    await cluster.time.advance(5000)
    for (const node of nodes) t.regex(node.waitsFor ?? 'ready', /is waiting for 1 more node/)
    await Promise.all(['a', 'b'].map(name => cluster.close(name)))
  }
})
