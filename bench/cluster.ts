/** A NATS server, nodes with data directories and a client. Each server is a process of its own. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { startNode, type MillpondProcess } from '../verification/chaos/cluster-nodes.js'
import { startNatsServer } from '../verification/chaos/network-nats.js'
import { connect, type Cache } from '../index.js'
import { ensureServer } from './ensure-server.js'

export const [CLUSTER, CACHE] = ['bench', 'records']

export interface Place {
  /** An empty folder. The first replica keeps its files in `0` below it. */
  readonly folder: string
  /** Is given all that has to be stopped in the end. */
  readonly teardown: (stop: () => unknown) => void
}

export interface BenchCluster {
  readonly nats: { readonly url: string, readonly pid: number }
  readonly nodes: MillpondProcess[]
  readonly cache: Cache
  /** Kills a node, and starts it again on its data. */
  readonly restart: (node: number) => Promise<void>
}

export async function inPlace<T> (work: (place: Place) => Promise<T>): Promise<T> {
  const stops = new AsyncDisposableStack()
  try {
    const folder = mkdtempSync(join(tmpdir(), 'millpond-bench-'))
    const teardown = (stop: () => unknown): void => stops.defer(stop as () => Promise<void>)
    teardown(() => rmSync(folder, { recursive: true, maxRetries: 5 }))
    return await work({ folder, teardown })
  } finally {
    await stops.disposeAsync()
  }
}

/** @param flags of each node */
export async function startCluster (
  place: Place,
  flags: readonly string[],
  nodeCount = 2
): Promise<BenchCluster> {
  ensureServer('nats-server')
  const nats = await startNatsServer()
  place.teardown(() => nats.stop())
  const start = (n: number): Promise<MillpondProcess> =>
    startNode(place, ['--nats', nats.url, '--cluster', CLUSTER, '--cache', CACHE, '--name', `n${n}`,
      '--data', join(place.folder, String(n)), ...flags])
  const nodes = await Promise.all(Array.from({ length: nodeCount }, (_, n) => start(n)))
  const client = await connect({ cluster: CLUSTER, nats: { servers: nats.url } })
  place.teardown(() => client.close())
  const restart = async (n: number): Promise<void> => {
    await nodes[n]?.end('SIGKILL')
    nodes[n] = await start(n)
  }
  return { nats, nodes, cache: client.cache(CACHE), restart }
}

/** Linux only. */
export function residentBytes (pid: number | undefined): number {
  return Number(/VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) * 1024
}
