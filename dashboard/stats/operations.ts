/**
 * Follows drains, splits, merges and fetches through heartbeats: how much is left, and when they
 * end. Nodes report only what is left, so the total of an operation is the most that was seen.
 */
import { intervals } from '../../engine/timing.js'
import { MERGE } from '../../engine/topology/generations.js'
import { isInSync } from '../../replication/membership/phase-names.js'
import type { LiveCluster } from './cluster-view.js'
import type { EventLog } from './event-log.js'
import type { LiveCache } from './live-nodes.js'
import type { ClusterView, Operation, PresentNode } from './overview.js'
import { capitalized, counted, named } from './wording.js'

interface Progress {
  total: number
  left: number
  endedMs?: number | undefined
}

interface Resharding extends Progress {
  readonly history: string
  readonly shards: number
  /** The nodes that have shards left. */
  nodes: readonly string[]
}

export class Operations {
  /** Both by node. */
  readonly #drains = new Map<string, Progress>()
  #fetches = new Map<string, Progress>()
  /** Both by cache. */
  readonly #reshardings = new Map<string, Resharding>()
  #histories = new Map<string, string>()

  constructor (private readonly log: EventLog) {}

  update (live: LiveCluster, view: ClusterView): void {
    // A disconnected node has only stale heartbeats, which show neither progress nor an end.
    if (live.isCutOff) return
    this.#updateDrains(view, live.atMs)
    for (const [name, cache] of live.caches) this.#updateResharding(name, cache, live.atMs)
    for (const [name, { endedMs = Infinity }] of this.#reshardings) {
      const isOld = live.atMs - endedMs > intervals.dashboardRecentMs
      if (isOld || !live.caches.has(name)) this.#reshardings.delete(name)
    }
    this.#histories = new Map(
      Array.from(live.caches, ([name, { shape }]) => [name, shape.history ?? ''])
    )
    this.#updateFetches(live)
  }

  #updateDrains ({ nodes, absent }: ClusterView, nowMs: number): void {
    const listed = new Set([...nodes, ...absent].map(({ name }) => name))
    for (const name of this.#drains.keys()) if (!listed.has(name)) this.#drains.delete(name)
    for (const { name, state, groups } of nodes) {
      if (state === 'stopping') continue
      if (state !== 'draining' && state !== 'drained') {
        if (this.#drains.delete(name)) this.log.add('info', `The drain of node ${name} was undone`)
        continue
      }
      if (!this.#drains.has(name)) this.log.add('info', `Node ${name} began to drain`)
      const drain = this.#drains.get(name) ?? { total: 0, left: 0 }
      this.#drains.set(name, drain)
      if (advance(drain, groups, nowMs)) this.log.add('good', `Node ${name} is drained`)
    }
  }

  #updateResharding (name: string, { shape, nodes }: LiveCache, nowMs: number): void {
    const { history = '', shards } = shape
    // A node that has not learned of the change yet has at least one shard to go.
    const lefts = Array.from(
      nodes,
      ([node, it]) =>
        [node, Math.max(it.parentsLeft, Number((it.shape.history ?? '') !== history))] as const
    )
    const left = lefts.reduce((sum, [, count]) => sum + count, 0)
    let change = this.#reshardings.get(name)
    if (change?.history !== history) {
      // A node that starts reports one shard left until it has checked that there is none.
      const isNew = history !== (this.#histories.get(name) ?? history) || left > nodes.size
      if (history === '' || !isNew) return
      // Fast nodes may be done before their next heartbeat, so the total is what they all hold.
      const parentsPerGroup = (history.endsWith(MERGE) ? shards * 2 : shards / 2) / shape.groups
      const total = nodes.values().reduce((sum, it) => sum + it.phases.size * parentsPerGroup, 0)
      this.#reshardings.set(name, change = { history, shards, total, left, nodes: [] })
      this.log.add('info', `The ${describeResharding(name, change)} began`)
    }
    if (change.endedMs !== undefined) return
    change.nodes = lefts.filter(([, count]) => count > 0).map(([node]) => node)
    if (advance(change, left, nowMs)) {
      this.log.add('good', `The ${describeResharding(name, change)} finished`)
    }
  }

  /** A placement group that no node has in sync is waited for, not fetched. */
  #updateFetches ({ caches, atMs }: LiveCluster): void {
    const lefts = new Map<string, number>()
    for (const replicas of caches.values().flatMap(({ placement }) => placement)) {
      if (!replicas.some(([, phase]) => isInSync(phase))) continue
      for (const [node, phase] of replicas) {
        if (phase === 'syncing') lefts.set(node, (lefts.get(node) ?? 0) + 1)
      }
    }
    this.#fetches = new Map(Array.from(lefts, ([node, left]) => {
      const fetch = this.#fetches.get(node) ?? { total: 0, left }
      advance(fetch, left, atMs)
      return [node, fetch]
    }))
  }

  /** @param view with statuses, which say what is stuck */
  list ({ isCutOff, nodes }: ClusterView): Operation[] {
    if (isCutOff) return []
    const drains = nodes.flatMap(node => {
      const drain = this.#drains.get(node.name)
      if (drain === undefined) return []
      const progress = drain.left === 0
        ? 'It holds no data, and can be stopped'
        : `${counted(drain.left, 'placement group')} left`
      // A node hands a placement group over only when its new replicas have stored it.
      const isStuck = isDrainBlocked(node) ||
        nodes.some(other => other !== node && other.failingStores.length > 0)
      return operationOf(`Drain of node ${node.name}`, drain, progress, isStuck)
    })
    const reshardings = Array.from(this.#reshardings, ([cache, change]) => {
      const isStuck = nodes.some(({ name, failingStores, status }) =>
        change.nodes.includes(name) &&
        (failingStores.includes(cache) || status.value?.[cache]?.isSplitStuck === true)
      )
      const progress = change.left === 0
        ? 'All nodes have the new shards'
        : `${counted(change.left, 'shard replica')} left on ${named('node', change.nodes)}`
      return operationOf(capitalized(describeResharding(cache, change)), change, progress, isStuck)
    })
    const fetches = Array.from(
      this.#fetches,
      ([node, fetch]) =>
        operationOf(
          `Copying to node ${node}`,
          fetch,
          `${counted(fetch.left, 'placement group')} left`
        )
    )
    return [...drains, ...reshardings, ...fetches]
  }
}

/** Whether a draining node keeps placement groups because no other node can take them. */
export function isDrainBlocked ({ state, status }: PresentNode): boolean {
  return state === 'draining' && Object.values(status.value ?? {}).some(it => it.isDrainBlocked)
}

/** @returns whether the operation has ended just now */
function advance (progress: Progress, left: number, nowMs: number): boolean {
  const hadEnded = progress.endedMs !== undefined
  progress.left = left
  progress.total = Math.max(progress.total, left)
  progress.endedMs = left > 0 ? undefined : progress.endedMs ?? nowMs
  return left === 0 && !hadEnded
}

function describeResharding (cache: string, { history, shards }: Resharding): string {
  const kind = history.endsWith(MERGE) ? 'merge' : 'split'
  return `${kind} of ${cache} into ${counted(shards, 'shard')}`
}

function operationOf (
  title: string,
  { total, left, endedMs }: Progress,
  progress: string,
  isStuck = false
): Operation {
  if (endedMs !== undefined) return { title, state: 'done', progress, share: 1, endedMs }
  return { title, state: isStuck ? 'stuck' : 'running', progress, share: 1 - left / total }
}
