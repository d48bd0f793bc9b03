/** Asks the nodes whether the cluster is healthy and has settled. */
import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../../engine/base/thrown.js'
import type { StatusOptions } from '../../node/caches.js'
import { groupsThatDiffer, type NodeStatus } from '../../pubsub/requests/status-protocol.js'
import { isLeavingOrStray, type Phase } from '../../replication/membership/phase-names.js'

/** How long to wait for the cluster to settle. */
const SETTLED_MS = 90_000
const POLL_MS = 50
/** Nodes recount their records only as often as for a metrics scrape, not for each poll. */
const STATUS_OPTIONS = { maxCountAgeMs: 15_000 }

export interface ClusterHealthParts {
  readonly cache: string
  /** The nodes that run. */
  readonly nodes: () => readonly string[]
  /** Those that are being started, and are not ready. */
  readonly starting: ReadonlySet<string>
  readonly statusOf: (node: string, options: StatusOptions) => Promise<NodeStatus>
}

export interface HealthReport {
  /** Describes the first thing that keeps a node from being ready; empty if there is none. */
  readonly lacks: string
  /**
   * Describes the first placement group that a node has yet to hand over; empty if there is none.
   */
  readonly surplus: string
  /**
   * Describes the first placement group whose replicas differ; empty if there is none. Under write
   * load, replicas always differ by the writes in flight.
   */
  readonly differing: string
  /** Batches that nodes know of, but have not merged. */
  readonly lag: number
}

const UNKNOWN = { surplus: '', differing: '', lag: 0 } as const

export class ClusterHealth {
  readonly #parts: ClusterHealthParts

  constructor (parts: ClusterHealthParts) {
    this.#parts = parts
  }

  async look (): Promise<HealthReport> {
    const { cache, nodes, starting, statusOf } = this.#parts
    const [late] = starting
    if (late !== undefined) return { lacks: `${late} is not ready yet`, ...UNKNOWN }
    try {
      const statuses = await Promise.all(nodes().map(node => statusOf(node, STATUS_OPTIONS)))
      const ofCache = statuses.flatMap(({ caches }) => caches[cache] ?? [])
      const lag = ofCache.reduce((sum, each) => sum + each.lag, 0)
      return {
        lacks: lacking(statuses, cache),
        surplus: firstHeld(statuses, cache, isLeavingOrStray),
        differing: firstDiffering(statuses, cache),
        lag
      }
    } catch (error) {
      return { lacks: messageOf(error), ...UNKNOWN }
    }
  }

  /**
   * This happens with fewer placement groups than nodes. Returns false if the node does not answer.
   */
  async holdsNothing (node: string): Promise<boolean> {
    const { cache, statusOf } = this.#parts
    const status = await statusOf(node, STATUS_OPTIONS).catch(() => undefined)
    return status?.caches[cache]?.held.length === 0
  }

  /**
   * Waits until every node sees all others and holds only its share, and all replicas are
   * identical.
   * @returns how long that took, in milliseconds
   * @throws Error after 90 s, which says what is missing
   */
  async settled (): Promise<number> {
    const fromMs = performance.now()
    for (;;) {
      const { lacks, surplus, differing } = await this.look()
      const why = lacks || surplus || differing
      const tookMs = performance.now() - fromMs
      if (why === '') return tookMs
      if (tookMs > SETTLED_MS) throw new Error(`after ${SETTLED_MS} ms ${why}`)
      await sleep(POLL_MS)
    }
  }
}

/** Describes the first node that does not see all others, or may lack data of a placement group. */
function lacking (statuses: readonly NodeStatus[], cache: string): string {
  for (const { node, members, caches } of statuses) {
    if (members.length !== statuses.length) return `${node} sees ${members.join()}`
    const why = caches[cache]?.waitsFor
    if (why !== undefined) return `${node} is not ready: ${why}`
  }
  return firstHeld(statuses, cache, phase => phase !== 'ready' && !isLeavingOrStray(phase))
}

function firstDiffering (statuses: readonly NodeStatus[], cache: string): string {
  const [group] = groupsThatDiffer(statuses.flatMap(({ caches }) => caches[cache] ?? []))
  if (group === undefined) return ''
  const roots = statuses.flatMap(({ node, caches }) =>
    caches[cache]?.held.filter(held => held.group === group)
      .map(({ root }) => `${root} at ${node}`) ?? []
  )
  return `the replicas of placement group ${group} differ: ${roots.join(', ')}`
}

/** Describes the first placement group whose phase matches. */
function firstHeld (
  statuses: readonly NodeStatus[],
  cache: string,
  isSo: (phase: Phase) => boolean
): string {
  for (const { node, caches } of statuses) {
    const found = caches[cache]?.held.find(({ phase }) => isSo(phase as Phase))
    if (found !== undefined) {
      return `${node} has placement group ${found.group} in the phase ${found.phase}`
    }
  }
  return ''
}
