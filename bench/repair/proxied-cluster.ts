/** A real nats-server, and processes that each reach it through a counting proxy of their own. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { startNatsServer } from '../../verification/chaos/network-nats.js'
import { removeOnTeardown, RunScope } from '../../verification/chaos/scope.js'
import type { NodeConfig } from '../../index.js'
import { groupsThatDiffer, type CacheStatus } from '../../pubsub/protocol/status.js'
import { waitFor } from '../../verification/testing/support.js'
import { BenchProcess } from '../engine/engine-rounds.js'
import { CountingProxy } from './counting-proxy.js'
import type { RepairTasks } from './repair-process.js'

export const REPAIR_CLUSTER = 'bench'
export const REPAIR_CACHE = 'offers'

const PROGRAM = fileURLToPath(
  import.meta.url.replace(/proxied-cluster(\.\w+)$/, 'repair-process$1')
)
/** It ends a run that hangs. */
const WITHIN_MS = 600_000
/** A status takes the time of the node that is measured. */
const LOOK_EVERY_MS = 100

type CacheSettings = NodeConfig['caches'][string]

/** A process with its proxy. It is asked one thing at a time. */
export class Proxied {
  readonly #child = new BenchProcess<{ type: string, args: unknown[] }, { result: unknown }>(
    PROGRAM
  )

  constructor (
    readonly name: string,
    readonly proxy: CountingProxy,
    private readonly config: NodeConfig
  ) {}

  async ask<T extends keyof RepairTasks> (
    type: T,
    ...args: Parameters<RepairTasks[T]>
  ): Promise<Awaited<ReturnType<RepairTasks[T]>>> {
    const timer = setTimeout(() => this.stop(), WITHIN_MS)
    const { result } = await this.#child.ask({ type, args }).finally(() => clearTimeout(timer))
    return result as Awaited<ReturnType<RepairTasks[T]>>
  }

  /** Opens a node in the process, and waits until it is ready. Its store outlasts a `close`. */
  async open (settings: Partial<NodeConfig> = {}): Promise<void> {
    await this.ask('open', { ...this.config, expectNodes: 1, ...settings }, REPAIR_CACHE)
    await this.ask('whenReady', WITHIN_MS)
  }

  /** Makes the process a client. */
  async connect (): Promise<void> {
    const nats = { servers: this.proxy.url }
    await this.ask('connect', { cluster: REPAIR_CLUSTER, nats }, REPAIR_CACHE)
  }

  async status (): Promise<CacheStatus> {
    return (await this.ask('status')).caches[REPAIR_CACHE] as CacheStatus
  }

  stop (): void {
    this.#child.stop()
  }
}

export interface ProxiedCluster {
  /** Starts a process, and resolves when it listens. It is no node or client yet. */
  add(name: string): Promise<Proxied>
}

/** Everything that `work` has started ends with it. */
export async function withProxiedCluster<T> (
  cache: CacheSettings,
  work: (cluster: ProxiedCluster) => Promise<T>
): Promise<T> {
  const scope = new RunScope(console.error, new AbortController().signal)
  try {
    const folder = mkdtempSync(join(tmpdir(), 'millpond-repair-'))
    removeOnTeardown(scope, () => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }))
    const server = await startNatsServer()
    scope.teardown(() => server.stop())
    return await work({
      add: async name => {
        const proxy = await CountingProxy.before(scope, server.port)
        const added = new Proxied(name, proxy, {
          cluster: REPAIR_CLUSTER,
          name,
          nats: { servers: proxy.url },
          dataDir: join(folder, name),
          caches: { [REPAIR_CACHE]: cache }
        })
        scope.teardown(() => added.stop())
        await added.ask('listens')
        return added
      }
    })
  } finally {
    await scope.end()
  }
}

/** Waits until each placement group is ready at its owners alone, and the same at all of them. */
export async function untilInSync (nodes: readonly Proxied[]): Promise<void> {
  await waitFor(
    async () => {
      await sleep(LOOK_EVERY_MS)
      const all = await Promise.all(nodes.map(node => node.status()))
      const held = all.flatMap(status => status.held)
      return held.every(({ phase }) => phase === 'ready') && groupsThatDiffer(all).length === 0 &&
        all.every(({ groups, replicas, lag }) =>
          lag === 0 && held.length === groups * Math.min(replicas, nodes.length)
        )
    },
    'the replicas to be the same',
    WITHIN_MS
  )
}
