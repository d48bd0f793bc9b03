/** A node joins beside a replica that is heard and takes writes, and answers it nothing. */
import test from 'ava'
import type { Transport } from '../../../replication/transport/transport.js'
import { startCluster, type Cluster } from '../../support/cluster.js'

const PAUSE_MS = 100
/** Two heartbeats (SPEC R27). */
const LAG_MS = 1000

function dropSubjects (cluster: Cluster, name: string, part: string): void {
  const transport = cluster.transports.get(name) as Transport
  const publish = transport.publish.bind(transport)
  transport.publish = (subject, ...rest) => subject.includes(part) || publish(subject, ...rest)
}

// It lacked all that was written while it had waited for that replica in vain.
test('a node that waits no longer for a replica fetches once more (SPEC R20, R27)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 3, shards: 1, groups: 1 })
  const { time } = cluster
  dropSubjects(cluster, 'a', '.d.a.') // b asks for these batches, and gets them
  const c = await cluster.startNode('c')
  dropSubjects(cluster, 'c', '.ae.a.')
  const keys: string[] = []
  while (c.waitsFor !== undefined && keys.length < 300) {
    keys.push(`k${keys.length}`)
    await time.wait(cluster.cache('a').put(`k${keys.length - 1}`, { n: 1 }))
    await time.advance(PAUSE_MS)
  }
  t.is(c.waitsFor, undefined)
  const due = keys.slice(0, -LAG_MS / PAUSE_MS)
  t.true(due.length > 0, 'it has waited for a')
  const held = await cluster.scan(cluster.cache('c'), 'c')
  t.deepEqual(due.filter(key => !held.has(key)), [])
})
