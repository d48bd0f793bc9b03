/** `millpond status` on the zones and hosts of a cache. */
import test from 'ava'
import { describeStatus } from '../../../cli/commands/status.js'
import { startZones } from '../../node/zones/zoned-cluster.js'

test('status counts zones and hosts, and warns where all share one (SPEC R40)', async t => {
  const cluster = await startZones(t, ['a1', 'a1x', 'a2'], {})
  const client = await cluster.connect('client')
  const names = [...cluster.nodes.keys()]
  const nodes = await cluster.time.wait(Promise.all(names.map(name => client.statusOf(name))))
  t.regex(
    describeStatus({ cluster: 'test', nodes, unanswered: [] }),
    /\nits nodes are in 1 zone, 2 hosts\nall nodes have the same zone, [^\n]+\nnode /
  )
})
