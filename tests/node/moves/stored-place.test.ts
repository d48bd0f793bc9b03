/** A change of a node's place outlasts a restart, until its setting is changed. */
import test, { type ExecutionContext } from 'ava'
import type { NodeConfig, PlaceChange } from '../../../index.js'
import { CACHE, startCluster } from '../../support/cluster.js'

async function threeNodes (t: ExecutionContext) {
  const cluster = await startCluster(t, ['a', 'b', 'c'], { replicas: 2 })
  const client = await cluster.connect('client')
  const place = (change: PlaceChange) => cluster.time.wait(client.place('a', change))
  async function restart (config: Partial<NodeConfig> = {}) {
    cluster.kill('a')
    await cluster.time.advance(5000)
    await cluster.startNode('a', config)
    await cluster.untilSettled()
    return await place({})
  }
  return { place, restart, groups: () => cluster.node('a').status().caches[CACHE]?.held.length }
}

test('a drained node stays drained after a kill, until that is undone (SPEC R45)', async t => {
  const { place, restart, groups } = await threeNodes(t)
  await place({ isDrained: true })
  t.like(await restart(), { isDrained: true })
  t.is(groups(), 0)
  await place({ isDrained: false })
  t.like(await restart(), { isDrained: false })
  t.not(groups(), 0)
})

test('a changed place outlasts restarts, until that setting changes (SPEC R44)', async t => {
  const { place, restart } = await threeNodes(t)
  await place({ weight: 3, zone: 'west' })
  t.like(await restart(), { weight: 3, zone: 'west' })
  t.like(await restart({ weight: 2 }), { weight: 2, zone: 'west' })
  t.like(await restart(), { weight: 1, zone: 'west' }, 'the replaced change does not come back')
})
