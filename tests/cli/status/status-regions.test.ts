/** `millpond status` on the links to other regions. */
import test from 'ava'
import { describeStatus } from '../../../cli/commands/status.js'
import { TWO, World } from '../../replication/regions/world.js'
import { CACHE } from '../../support/cluster.js'

test('status reports how each link is, and why a region is refused (SPEC R56)', async t => {
  const world = await World.of(t, TWO, {}, 1)
  const client = await world.connect('client', { cluster: 'eu' })
  const text = async (): Promise<string> => {
    const nodes = [await world.time.wait(client.statusOf('eu1'))]
    return describeStatus({ cluster: 'eu', nodes, unanswered: [] })
  }
  await world.fill('us1', 'k', 10)
  await world.untilSame()
  t.regex(
    await text(),
    /node +region +link +placement groups followed +shards waiting +failing +entries/
  )
  t.regex(await text(), /eu1 +us +linked +2 of 2 +0 +0 +10 +[1-9]\d* +0\n/)
  await world.close('us1')
  world.disks.delete('us1')
  await world.run('us1', { caches: { [CACHE]: { shards: 8 } } })
  await world.untilLinks('eu', 'refused')
  t.regex(await text(), /eu1 +us +refused .*\ncache prices has 8 shards/)
})

test('status names a node that has yet to get the setting of the others (SPEC R50)', async t => {
  const world = await World.of(t, TWO)
  const client = await world.connect('client', { cluster: 'eu' })
  const text = async (): Promise<string> => {
    const nodes = await world.time.wait(Promise.all(['eu1', 'eu2'].map(it => client.statusOf(it))))
    return describeStatus({ cluster: 'eu', nodes, unanswered: [] })
  }
  t.notRegex(await text(), /no link/)
  await world.close('eu2')
  await world.startNode('eu2', { cluster: 'eu' })
  t.regex(
    await text(),
    /\neu2 has no link to region us, so some placement groups are not replicated/
  )
})
