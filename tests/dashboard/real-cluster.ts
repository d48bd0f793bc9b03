/**
 * Three `millpond node` processes with two replicas, each with its dashboard. Node a is on one NATS
 * server, and b and c on another, so that the route between the servers can be cut.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { SmallDisk } from '../../verification/chaos/cluster-disks.js'
import { NatsCluster } from '../../verification/chaos/network-nats.js'
import { removeOnTeardown, type Scope } from '../../verification/chaos/scope.js'
import { connect, type Cache } from '../../index.js'
import { startNode, type MillpondProcess } from '../support/millpond-process.js'
import '../support/nats-server.js'

export const RECORDS = 3600
export const WRITES_PER_SECOND = 300
export const TIMING = { heartbeatMs: 200, failureTimeoutMs: 2000, joinWaitMs: 300, settleMs: 300 }

type Name = 'a' | 'b' | 'c'

export async function startRealCluster (scope: Scope) {
  const folder = mkdtempSync(join(tmpdir(), 'millpond-dashboard-'))
  removeOnTeardown(scope, () => rmSync(folder, { recursive: true, force: true }))
  const [nats, diskOfC] = await Promise.all([NatsCluster.start(scope, 2),
    SmallDisk.make(scope, 32)])
  const [first = '', second = ''] = nats.urls
  const config = join(folder, 'config.json')
  const caches = { offers: { shards: 64, groups: 16, replicas: 2 } }
  writeFileSync(config, JSON.stringify({ cluster: 'shop', caches, timing: TIMING }))
  const nodes = {} as Record<Name, MillpondProcess>
  const start = (...names: Name[]) =>
    Promise.all(names.map(async name => {
      nodes[name] = await startNode(scope, ['--config', config, '--name', name, '--json', '--nats',
        name === 'a' ? first : second, '--expect-nodes', '3', '--durability', 'async', '--data',
        name === 'c' ? diskOfC.folder : join(folder, name), '--metrics-port', '0', '--dashboard',
        'records'])
    }))
  await start('a', 'b', 'c')
  const client = await connect({ cluster: 'shop', nats: { servers: first } }, { onEvent () {} })
  scope.teardown(() => client.close())
  const offers = client.cache('offers')
  await offers.putMany(Array.from({ length: RECORDS }, (_, n) => [`item-${n}`, { n }]), {
    timeoutMs: 60_000
  })
  return {
    nats,
    nodes,
    client,
    offers,
    diskOfC,
    start,
    flags: ['--cluster', 'shop', '--nats', first],
    urlOf: (name: Name): string =>
      new URL('/', (JSON.parse(nodes[name].stdout) as { metrics: string }).metrics).href
  }
}

/** Writes to the records that there are, a tenth of the time to `item-7`, until the scope ends. */
export function keepWriting (scope: Pick<Scope, 'teardown'>, cache: Cache): void {
  const ending = new AbortController()
  const write = async (): Promise<void> => {
    const begunMs = performance.now()
    for (let n = 0; !ending.signal.aborted; await sleep(20)) {
      // By the clock, so that a busy machine does not lower the rate.
      for (; n < (performance.now() - begunMs) * WRITES_PER_SECOND / 1000; n++) {
        cache.put(`item-${n % 10 === 0 ? 7 : n % RECORDS}`, { n }).catch(() => {})
      }
    }
  }
  const written = write()
  scope.teardown(async () => {
    ending.abort()
    await written
  })
}
