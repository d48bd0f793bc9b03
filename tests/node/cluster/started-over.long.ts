/**
 * A node began again while another one was away: that one brings what nobody else has. Both have it
 * before the other one says that it is ready.
 */
import test from 'ava'
import { startCluster, type Cluster } from '../../support/cluster.js'

const RECORDS = 200
const WRITES = 3000

/** Writes go on meanwhile, so that replicas differ in each heartbeat. */
function keepWriting (cluster: Cluster, name: string): void {
  const { timers } = cluster.time.ports('writer')
  let n = 0
  const write = (): void => {
    if (n === WRITES || !cluster.nodes.has(name)) return
    cluster.cache(name).put(`other${n % 100}`, { n: n++ }).catch(() => {})
    timers.after(10, write)
  }
  write()
}

for (const load of ['no', 'steady'] as const) {
  test(`with ${load} load a node is ready once its data is at two nodes (SPEC R25)`, async t => {
    const cluster = await startCluster(t, ['a', 'b'], { replicas: 2 })
    const { time } = cluster
    const puts = Array.from(
      { length: RECORDS },
      (_, i) => cluster.cache('a').put(`k${i}`, { i }, { ack: { durable: 2 } })
    )
    await time.wait(Promise.all(puts))
    for (const name of ['a', 'b']) cluster.kill(name)
    cluster.disks.delete('a')
    await cluster.startNode('a')
    await time.wait(cluster.node('a').whenReady())
    if (load === 'steady') keepWriting(cluster, 'a')
    await cluster.startNode('b')
    await time.wait(cluster.node('b').whenReady())
    cluster.kill('b')
    const held = await cluster.scan(cluster.cache('a'), 'a')
    t.is([...held.keys()].filter(key => key.startsWith('k')).length, RECORDS)
  })
}
