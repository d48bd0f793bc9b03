/** A NATS server, nodes with data directories and a client. Each server is a process of its own. */
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { startMillpond, startNode,
  type MillpondProcess } from '../verification/chaos/cluster-nodes.js'
import { startNatsServer } from '../verification/chaos/network-nats.js'
import { connect, type Cache, type MillpondClient } from '../index.js'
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
  readonly client: MillpondClient
  readonly cache: Cache
  /** Starts a further node, or one that has ended on its data. It does not wait for readiness. */
  readonly launch: (node: number) => void
}

export async function inPlace<T> (work: (place: Place) => Promise<T>): Promise<T> {
  const stops = new AsyncDisposableStack()
  try {
    const folder = mkdtempSync(join(tmpdir(), 'millpond-bench-'))
    const teardown = (stop: () => unknown): void => stops.defer(stop as () => Promise<void>)
    const remove = (): void => rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
    process.on('exit', remove)
    teardown(() => process.off('exit', remove))
    teardown(remove)
    return await work({ folder, teardown })
  } finally {
    await stops.disposeAsync()
  }
}

/**
 * @param flags of each node
 * @param imports modules that each node loads first
 */
export async function startCluster (
  place: Place,
  flags: readonly string[],
  nodeCount = 2,
  imports: readonly string[] = []
): Promise<BenchCluster> {
  ensureServer('nats-server')
  const nats = await startNatsServer()
  place.teardown(() => nats.stop())
  const argsOf = (
    n: number
  ): string[] => ['--nats', nats.url, '--cluster', CLUSTER, '--cache', CACHE, '--name', `n${n}`,
    '--data', join(place.folder, String(n)), ...flags]
  const nodes = await Promise.all(
    Array.from({ length: nodeCount }, (_, n) => startNode(place, argsOf(n), imports))
  )
  const client = await connect({ cluster: CLUSTER, nats: { servers: nats.url } })
  place.teardown(() => client.close())
  const launch = (n: number): void => {
    nodes[n] = startMillpond(place, ['node', ...argsOf(n)], imports)
  }
  return { nats, nodes, client, cache: client.cache(CACHE), launch }
}

/** Linux only. */
export function residentBytes (pid: number | undefined): number {
  return Number(/VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) * 1024
}

export function bytesIn (folder: string): number {
  return readdirSync(folder, { recursive: true, withFileTypes: true }).filter(it => it.isFile())
    .map(it => statSync(join(it.parentPath, it.name), { throwIfNoEntry: false })?.size ?? 0)
    .reduce((sum, bytes) => sum + bytes, 0)
}
