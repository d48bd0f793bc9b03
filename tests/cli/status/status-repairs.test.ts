/** `millpond status` on the rounds of anti-entropy. */
import test from 'ava'
import { describeStatus } from '../../../cli/commands/status.js'
import { keysOf, startZones } from '../../node/zones/zoned-cluster.js'

test('status tells what a node has fetched, beside the bound, and why (SPEC R34)', async t => {
  const cluster = await startZones(t, ['a1'], { groups: 2, shards: 4, replicas: 2 })
  await cluster.write(cluster.cache('a1'), keysOf(100))
  await cluster.start('b1')
  await cluster.untilSettled()
  const client = await cluster.connect('client')
  const nodes = await cluster.time.wait(Promise.all(['a1', 'b1'].map(it => client.statusOf(it))))
  const text = describeStatus({ cluster: 'test', nodes, unanswered: [] })
  t.regex(text, /node +rounds +bytes +bound +backlog +shards repaired +last/)
  const row = /b1 +[1-9]\d* +(\d+) +(\d+) +0 groups, 0 shards asked for +4 syncing +\S+Z from a1/
    .exec(text)
  const [bytes, boundBytes] = [Number(row?.[1]), Number(row?.[2])]
  t.true(boundBytes > 0 && bytes > boundBytes && bytes < 1.5 * boundBytes, text)
})

test('the backlog of a node that joins has all groups that it lacks (SPEC R34)', async t => {
  const cluster = await startZones(t, ['a1'], { groups: 8, shards: 8, replicas: 2 })
  await cluster.write(cluster.cache('a1'), keysOf(800))
  const node = await cluster.startNode('b1', { repair: { peerBytesPerSecond: 32_768 } })
  await cluster.time.advance(2000)
  const { held = [], repair } = node.status().caches['prices'] ?? {}
  const lacking = held.filter(({ phase }) => phase !== 'ready').length
  t.true(lacking > 1)
  t.is(repair?.waitingGroups, lacking)
})
