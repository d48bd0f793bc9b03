/**
 * Restores the cluster after a fault was aborted, so that later faults start from a healthy state.
 */
import type { Cluster } from '../machines/cluster.js'

export async function undoFaults (cluster: Cluster): Promise<void> {
  const { nats, nodes, disks, options } = cluster
  for (const name of cluster.linked) await cluster.plugIn(name)
  for (const n of nats.ports.keys()) for (const link of nats.routesOf(n)) link.mend()
  await nats.restore()
  for (const [name, { child }] of [...nodes]) {
    child.kill('SIGCONT')
    cluster.programs.setClock(name, 0)
    cluster.programs.burden(name, 0)
    if (!options.nodes.includes(name)) await cluster.stop(name)
  }
  for (const name of options.smallDisks ?? []) {
    await disks.empty(name).catch(async (error: unknown) => {
      if (!disks.canFail(name)) throw error
      // A disk that is read-only has to be repaired first, while its node is down.
      if (nodes.has(name)) await cluster.kill(name)
      await disks.mend(name)
      await disks.empty(name)
    })
  }
  await cluster.startMissing()
}
