/** `millpond status` on the rounds of anti-entropy. */
import test from 'ava'
import { describeStatus } from '../../../cli/commands/status.js'
import { keysOf, startZones } from '../../node/zones/zoned-cluster.js'

test('finished repairs are in the JSON of status, and not in its text (SPEC R34)', async t => {
  const cluster = await startZones(t, ['a1'], { groups: 2, shards: 4, replicas: 2 })
  await cluster.write(cluster.cache('a1'), keysOf(100))
  await cluster.start('b1')
  await cluster.untilSettled()
  const client = await cluster.connect('client')
  const nodes = await cluster.time.wait(Promise.all(['a1', 'b1'].map(it => client.statusOf(it))))
  const text = describeStatus({ cluster: 'test', nodes, unanswered: [] })
  t.notRegex(text, /repair|sync/)
  const { bytes = {}, boundBytes = 0, repairedShards, recent } =
    nodes[1]?.caches['prices']?.repair ??
      {}
  t.like(repairedShards, { syncing: 4 })
  t.is(recent?.[0]?.peer, 'a1')
  const total = Object.values(bytes).reduce((sum, part) => sum + part, 0)
  t.true(
    boundBytes > 0 && total > boundBytes && total < 1.5 * boundBytes,
    `${total}, ${boundBytes}`
  )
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
  const text = describeStatus({ cluster: 'test', nodes: [node.status()], unanswered: [] })
  t.regex(text, RegExp(`placement groups to sync +shards being fetched .*\\nb1 +${lacking} `))
})
