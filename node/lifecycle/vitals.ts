/**
 * Collects the inputs of health checks and metrics from a node or client: its connection, its
 * status, the lag of consumer groups and the sizes of its stores.
 */
import { stat, statfs } from 'node:fs/promises'
import { dirname } from 'node:path'
import { settledWithin } from '../../engine/async/timers.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock, Timers } from '../../engine/ports.js'
import type { MonitoredGroup } from '../../pubsub/admin/consumer-groups.js'
import type { ConsumerStatus } from '../../pubsub/protocol/status.js'
import { cachesRunBy } from '../../replication/membership/heartbeat.js'
import { isHintPattern } from '../../replication/transport/subjects.js'
import type { Transport } from '../../replication/transport/transport.js'
import type { LagSample, StoreSize } from '../observe/metric-definitions.js'
import type { Vitals } from '../observe/metrics.js'
import type { Environment, Inside } from '../wiring.js'
import type { LocalNode } from './local-node.js'

/*
 * Samples the lag of consumer groups for a node's metrics. A sample goes through all unread
 * records, so its cost is bounded here (SPEC H5). A scrape starts a sample if one is due, and later
 * scrapes show the result.
 *
 * Invariants:
 * - No scrape waits for a sample, and without scrapes there are no samples.
 * - One sample runs at a time, and the pause after it is at least LAG_PAUSE_FACTOR times its
 *   duration.
 * - A node reports only the caches that are assigned to it.
 * - A failed sample leaves no values, because old ones would silence an alert.
 */

type LagMonitor = AsyncGenerator<MonitoredGroup[], void, undefined>

export interface LagSamplerParts {
  readonly clock: Clock
  readonly limits: Pick<Limits, 'maxStatusItems'>
  /** The shortest pause between two samples. */
  readonly everyMs: number
  /** The caches whose lag this node samples. */
  readonly assignedCaches: () => readonly string[]
  /** Each step of the generator takes one sample, without a pause before it. */
  readonly monitor: (cache: string) => LagMonitor
}

/**
 * After measuring consumer group lag, a node pauses this many times as long as the measurement
 * took. So it measures for at most a twentieth of the time, however large the lag.
 */
const LAG_PAUSE_FACTOR = 19

export class LagSampler {
  readonly #parts: LagSamplerParts
  /** By cache. Each remembers its previous sample, for the trend. */
  readonly #measurements = new Map<string, LagMonitor>()
  readonly #samples = new Map<string, LagSample>()
  #dueMs = -Infinity

  constructor (parts: LagSamplerParts) {
    this.#parts = parts
  }

  /** Returns the latest samples, and starts the next one if it is due. */
  scraped (): LagSample[] {
    const caches = this.#parts.assignedCaches()
    for (const cache of this.#samples.keys()) {
      if (!caches.includes(cache)) this.#samples.delete(cache)
    }
    const isDue = caches.length > 0 && this.#parts.clock.monotonicMs() >= this.#dueMs
    if (isDue) void this.#sampleAll(caches)
    return caches.map(cache => this.#samples.get(cache) ?? { cache, groups: [], atMs: 0 })
  }

  /** Never rejects. */
  async #sampleAll (caches: readonly string[]): Promise<void> {
    const { clock, everyMs } = this.#parts
    const begunMs = clock.monotonicMs()
    this.#dueMs = Infinity
    for (const cache of caches) await this.#sample(cache)
    const nowMs = clock.monotonicMs()
    this.#dueMs = nowMs + Math.max(everyMs, (nowMs - begunMs) * LAG_PAUSE_FACTOR)
  }

  async #sample (cache: string): Promise<void> {
    const { clock, limits, monitor } = this.#parts
    try {
      const measurements = this.#measurements.get(cache) ?? monitor(cache)
      this.#measurements.set(cache, measurements)
      const { done, value } = await measurements.next()
      // The node is closing, or the cache was dropped.
      if (done === true) return void this.#measurements.delete(cache)
      const groups = value.sort((a, b) => b.lag.ageMs - a.lag.ageMs).slice(0, limits.maxStatusItems)
      this.#samples.set(cache, { cache, groups, atMs: clock.wallMs() })
    } catch {
      // Keep the time of the last good sample, so that an alert can detect that it is getting old.
      this.#measurements.delete(cache)
      this.#samples.set(cache, { cache, groups: [], atMs: this.#samples.get(cache)?.atMs ?? 0 })
    }
  }
}

/*
 * Reads the sizes of a node's files and the free disk space. A hanging disk must not silence the
 * metrics that would reveal it. So the scrape then omits the sizes, and no second read starts while
 * the first is pending (SPEC H6).
 */

/** How long a scrape waits for file sizes. Prometheus allows 10 s for the whole scrape. */
const STORE_SIZES_TIMEOUT_MS = 2000

/**
 * @param stores by cache. Those without a path are skipped
 * @param read replaces the file system in tests
 * @returns a function that never rejects. It omits a store whose size cannot be read
 */
export function storeSizes (
  stores: ReadonlyMap<string, { readonly path: string | undefined }>,
  timers: Timers,
  read = sizeOfStore
): () => Promise<StoreSize[]> {
  let isReading = false
  return async () => {
    const paths = [...stores].flatMap(([cache, { path }]) => path ? [{ cache, path }] : [])
    const sizes: StoreSize[] = []
    if (isReading || paths.length === 0) return sizes
    const readAll = async (): Promise<void> => {
      isReading = true
      for (const { cache, path } of paths) {
        await read(path).then(size => sizes.push({ cache, ...size }), () => {})
      }
      isReading = false
    }
    await settledWithin(readAll(), timers, STORE_SIZES_TIMEOUT_MS)
    return [...sizes]
  }
}

async function sizeOfStore (path: string): Promise<Omit<StoreSize, 'cache'>> {
  const { size: bytes } = await stat(path)
  // SQLite makes its log with the first write, and removes it when it closes.
  const walBytes = await stat(`${path}-wal`).then(({ size }) => size, () => 0)
  const { bavail, bsize } = await statfs(dirname(path))
  return { bytes, walBytes, freeBytes: bavail * bsize }
}

export function nodeVitals (
  node: LocalNode,
  stores: Parameters<typeof storeSizes>[0],
  { ports, limits, metrics }: Environment
): Vitals {
  const { messenger, membership, replicas } = node.inside
  let isClosed = false
  void node.ended.then(() => isClosed = true)
  const sizes = storeSizes(stores, ports.timers)
  const everyMs = metrics?.lagEveryMs ?? 0
  const lag = new LagSampler({
    clock: ports.clock,
    limits,
    everyMs,
    // Of the nodes that run a cache, the first by name samples its lag. Two may do so while their
    // views differ.
    assignedCaches () {
      const before = [...membership.members.values()].filter(({ id }) => id < node.name)
      const taken = cachesRunBy(before)
      return everyMs === 0 ? [] : [...replicas.keys()].filter(cache => !taken.includes(cache))
    },
    monitor: cache => node.cache(cache).monitorGroups({ everyMs: 1 })
  })
  return {
    isClosed: () => isClosed,
    isConnected: () => messenger.transport.connected,
    problem: () =>
      refusalProblem(messenger.transport) ??
        replicas.values().map(({ replicator }) => replicator.held.damage).find(Boolean),
    waitsFor () {
      // A node with a failing store still serves from memory. It is not ready, because the next
      // node to be stopped may be the last one that can store.
      const failing = [...replicas].filter(([, replica]) => replica.isStoreFailing)
        .map(([cache]) => `${node.name} cannot write its store of ${cache}`)
      return [...failing, node.waitsFor ?? []].flat().join('; ') || undefined
    },
    async shown () {
      // `statusOf` counts the records in time slices. A closing node answers no request, hence the
      // fallback.
      const status = await node.statusOf(node.name).catch(() => node.status())
      return { ...status, stores: await sizes(), monitored: lag.scraped() }
    }
  }
}

export function clientVitals (
  { messenger, membership, caches: { consumers } }: Omit<Inside, 'replicas'>,
  isClosed: () => boolean
): Vitals {
  return {
    isClosed,
    isConnected: () => messenger.transport.connected,
    problem: () => refusalProblem(messenger.transport) ?? noReplicaProblem(consumers.status()),
    waitsFor: () => undefined,
    shown: () => ({ members: [...membership.members.keys()], consumers: consumers.status() })
  }
}

/** Describes the first essential subscription that the server refuses, if any. */
function refusalProblem (
  { refusedPatterns = [], subscriptionProblem }: Transport
): string | undefined {
  if (subscriptionProblem !== undefined) return subscriptionProblem
  const found = refusedPatterns.find(pattern => !isHintPattern(pattern))
  return found &&
    `NATS refuses the subscription to ${found}. Grant the output of millpond permissions`
}

/** Describes the first consumer that cannot reach a replica of some placement group, if any. */
function noReplicaProblem (consumers: readonly ConsumerStatus[]): string | undefined {
  const found = consumers.find(({ groupsWithoutHolder }) => groupsWithoutHolder > 0)
  if (found === undefined) return undefined
  const { cache, groupsWithoutHolder: count } = found
  return `${count} placement group${count === 1 ? '' : 's'} of cache ${cache} ` +
    `${count === 1 ? 'has' : 'have'} no reachable replica`
}
