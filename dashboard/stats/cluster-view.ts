/**
 * The whole cluster as one node sees it. Heartbeats say which nodes are up and what they hold, and
 * statuses add the numbers. An unknown value is left out, never reported as zero.
 */
import type { IndexDeclaration } from '../../engine/query/query.js'
import { mergeDepartures, totalsOf, type CacheStatus, type CacheTotals, type DepartedNode,
  type NodeStatus } from '../../pubsub/protocol/status.js'
import { UNNAMED_STORES } from '../../replication/groups/roster-state.js'
import type { CacheShape } from '../../replication/membership/cache-config.js'
import { isInSync, type Phase } from '../../replication/membership/phases.js'
import { DRAINED_WEIGHT, spreadOf, type Spread } from '../../replication/membership/placement.js'
import type { ListedGroups, LiveCache, LiveNode, Polled } from './collectors.js'

/** All that a node knows without asking. */
export interface LiveCluster {
  /** By the wall clock. */
  readonly atMs: number
  readonly isCutOff: boolean
  readonly nodes: readonly LiveNode[]
  readonly caches: ReadonlyMap<string, LiveCache>
  /** As this node reports them. */
  readonly departed: DepartedNode[]
}

type Statuses = ReadonlyMap<string, Polled<NodeStatus>>

/** @param statuses by node. Without them the view has states, and no numbers */
export function viewOf (live: LiveCluster, statuses: Statuses = new Map()): ClusterView {
  const { isCutOff, nodes, caches } = live
  const peers = nodes.slice(1).flatMap(({ name }) => statuses.get(name)?.value ?? [])
  // Ignore departures that a peer is unsure of. They say nothing about a node that this one still
  // sees.
  const reports = peers.map(({ departed = [] }) => ({
    departed: departed.filter(({ state }) => state !== 'unknown')
  }))
  const departed = mergeDepartures([live, ...reports], new Set(nodes.map(({ name }) => name)))
  const absent = absentNodesOf(live, departed, statuses)
  const isInDoubt = (cache: string): boolean =>
    isCutOff || absent.some(it => it.state === 'unknown' && it.caches.includes(cache))
  const all = new Map<string, CacheView>()
  for (const [name, shape] of departed.flatMap(it => Object.entries(it.caches))) {
    all.set(name, unreachableCache(name, shape, isInDoubt(name)))
  }
  for (const [name, cache] of caches) {
    all.set(name, {
      ...cacheOf(name, cache, isInDoubt(name), nodes),
      ...!isCutOff && numbersOf(name, cache, statuses)
    })
  }
  return {
    isCutOff,
    nodes: nodes.map(node => presentNodeOf(node, statuses)),
    absent,
    caches: [...all.values()].sort((a, b) => a.name < b.name ? -1 : 1)
  }
}

/** The caches that miss a store of this node. */
function cachesMissing (node: string, statuses: Statuses): string[] {
  const caches = statuses.values().flatMap(({ value }) => Object.entries(value?.caches ?? {}))
  return [...new Set(caches.filter(([, { away = [] }]) => away.includes(node)).map(([it]) => it))]
}

function absentNodesOf (
  { atMs, isCutOff, nodes }: LiveCluster,
  departed: readonly DepartedNode[],
  statuses: Statuses
): AbsentNode[] {
  const absent = departed.map(({ node, state, agoMs, hasDisk, caches }): AbsentNode => {
    const missed = cachesMissing(node, statuses)
    // A status from before the node left cannot show that it was replaced.
    const isReplaced = (cache: string): boolean =>
      !missed.includes(cache) &&
      statuses.values().some(({ value }) =>
        value?.caches[cache] !== undefined && !value.members.includes(node)
      )
    return {
      name: node,
      state: isCutOff && state === 'down' ? 'unknown' : state,
      sinceMs: atMs - agoMs,
      hasDisk,
      caches: Object.keys(caches),
      neededFor: Object.keys(caches).filter(cache => !isReplaced(cache))
    }
  })
  // After a restart of all nodes, only the rosters on their disks know of one that is missing.
  const known = new Set([...nodes, ...absent].map(({ name }) => name)).add(UNNAMED_STORES.node)
  const away = statuses.values().flatMap(({ value }) => Object.values(value?.caches ?? {}))
    .flatMap(it => it.away ?? [])
  for (const name of new Set(away).difference(known)) {
    const caches = cachesMissing(name, statuses)
    const state = isCutOff ? 'unknown' : 'down'
    absent.push({ name, state, sinceMs: undefined, hasDisk: true, caches, neededFor: caches })
  }
  return absent
}

function presentNodeOf (node: LiveNode, statuses: Statuses): PresentNode {
  const { value, ...poll } = statuses.get(node.name) ?? {}
  const { name, incarnation, zone, host, weight, caches } = node
  const all = [...caches.values()].flatMap(it => [...it.phases.values()])
  const phases: Partial<Record<Phase, number>> = {}
  for (const phase of all) phases[phase] = (phases[phase] ?? 0) + 1
  const stats = Object.entries(value?.caches ?? {})
    .map(([cache, status]) => [cache, statsOf(value as NodeStatus, status)] as const)
  return {
    name,
    state: stateOf(weight, all),
    incarnation,
    zone,
    host,
    phases,
    groups: all.length,
    failingStores: [...caches].filter(([, it]) => it.isStoreFailing).map(([cache]) => cache),
    isMemoryPressed: caches.values().some(it => it.isMemoryPressed),
    // A status from before the node came back names the store that it has now.
    missingStores: cachesMissing(
      name,
      new Map([...statuses].filter(([, it]) => it.value?.members.includes(name) === true))
    ),
    status: { ...poll, ...value && { value: Object.fromEntries(stats) } }
  }
}

function stateOf (weight: number, phases: readonly Phase[]): PresentNode['state'] {
  if (weight === 0) return 'stopping'
  if (weight === DRAINED_WEIGHT) return phases.length > 0 ? 'draining' : 'drained'
  return phases.some(phase => phase === 'syncing' || phase === 'stale') ? 'syncing' : 'ready'
}

function statsOf ({ node, isDrained }: NodeStatus, status: CacheStatus): ReplicaStats {
  const { records, writesPerSecond, readsPerSecond, lag, unstoredBytes, parentsKeptFor } = status
  const { shardsToFetch, fetchedBytes, transfers, repair, scrub, residency } = status
  return {
    records,
    writesPerSecond,
    readsPerSecond,
    lag,
    unstoredBytes,
    shardsToFetch,
    fetchedBytes,
    transfers,
    repair,
    scrub,
    residency,
    waitsFor: status.waitsFor,
    damage: status.damage,
    lostGroups: status.lostGroups.length,
    unreadableShards: status.unreadable.length + status.unlistedUnreadable,
    isDrainBlocked: isDrained === true && status.held.some(({ owners }) => owners.includes(node)),
    isSplitStuck: parentsKeptFor !== undefined
  }
}

function unreachableCache (name: string, shape: CacheShape, isInDoubt: boolean): CacheView {
  const state = isInDoubt ? 'unknown' : 'unreachable'
  return { name, state, ...shape, nodes: [], unavailable: shape.groups, underReplicated: 0 }
}

function cacheOf (
  name: string,
  { shape: { shards, groups, replicas }, nodes, placement }: LiveCache,
  isInDoubt: boolean,
  live: readonly LiveNode[]
): CacheView {
  const inSync = placement.map(all => all.filter(([, phase]) => isInSync(phase)).map(([it]) => it))
  const unavailable = inSync.filter(({ length }) => length === 0).length
  const underReplicated = inSync.filter(({ length }) => length > 0 && length < replicas).length
  const places = live.filter(it => nodes.has(it.name))
    .map(({ name: id, zone, host }) => ({ id, zone, host }))
  const spread = isInDoubt ? undefined : spreadOf(places, inSync, replicas)
  const known = unavailable > 0
    ? 'partly-unavailable'
    : underReplicated > 0
    ? 'under-replicated'
    : 'ok'
  return {
    name,
    state: isInDoubt ? 'unknown' : known,
    shards,
    groups,
    replicas,
    nodes: [...nodes.keys()],
    unavailable,
    underReplicated,
    ...spread && { spread }
  }
}

function numbersOf (
  name: string,
  { nodes }: LiveCache,
  statuses: Statuses
): Pick<CacheView, 'totals' | 'indexes'> {
  const answers = [...nodes.keys()].flatMap(node => statuses.get(node)?.value?.caches[name] ?? [])
  if (answers[0] === undefined) return {}
  const totals = totalsOf(answers)
  const isPartial = answers.length < nodes.size || totals.uncountedGroups > 0
  return { totals: { ...totals, isPartial }, indexes: answers[0].indexes ?? {} }
}

/* The reply to `/api/overview`: all that the page shows to a viewer who may not read records. */

/** The status of one cache on one node, without long lists, keys and error messages. */
type ReplicaStats =
  & Pick<CacheStatus, 'records' | 'writesPerSecond' | 'readsPerSecond' | 'lag' | 'unstoredBytes'>
  & Pick<CacheStatus, 'shardsToFetch' | 'fetchedBytes' | 'transfers' | 'repair' | 'scrub'>
  & Pick<CacheStatus, 'residency' | 'waitsFor' | 'damage'>
  & {
    readonly lostGroups: number,
    readonly unreadableShards: number,
    /** Whether the node is drained, and placement still gives it placement groups. */
    readonly isDrainBlocked: boolean,
    /** Whether the last step of a split or merge has failed. */
    readonly isSplitStuck: boolean
  }

export interface PresentNode {
  readonly name: string
  readonly state: 'ready' | 'syncing' | 'draining' | 'drained' | 'stopping'
  readonly incarnation: number
  readonly zone: string | undefined
  readonly host: string | undefined
  /** Its placement groups of all caches, by phase. */
  readonly phases: Partial<Record<Phase, number>>
  readonly groups: number
  /** The caches whose store it cannot write to. */
  readonly failingStores: readonly string[]
  readonly isMemoryPressed: boolean
  /** The caches that miss a store which it had before its restart. */
  readonly missingStores: readonly string[]
  /** By cache. */
  readonly status: Polled<Readonly<Record<string, ReplicaStats>>>
}

export interface AbsentNode {
  readonly name: string
  readonly state: DepartedNode['state']
  /** When it left, by the wall clock. Undefined if no node that is up has seen it leave. */
  readonly sinceMs: number | undefined
  readonly hasDisk: boolean
  readonly caches: readonly string[]
  /** The caches in which the cluster has yet to replace some of its replicas. */
  readonly neededFor: readonly string[]
}

export interface CacheView {
  readonly name: string
  /** `unknown` while this node cannot tell whether the nodes of the cache are up. */
  readonly state: 'ok' | 'under-replicated' | 'partly-unavailable' | 'unreachable' | 'unknown'
  readonly shards: number
  readonly groups: number
  readonly replicas: number
  /** The nodes that are up and run it. */
  readonly nodes: readonly string[]
  /** Placement groups without an in-sync replica, and with some but fewer than `replicas`. */
  readonly unavailable: number
  readonly underReplicated: number
  /** `isPartial` if nodes or placement groups are missing, so that the true totals are higher. */
  readonly totals?: CacheTotals & { readonly isPartial: boolean }
  readonly indexes?: IndexDeclaration
  /** Absent if no node of the cache has a zone or host. */
  readonly spread?: Spread
  /** Absent while the lag cannot be read, or if the node is configured not to measure it. */
  readonly consumers?: Polled<ListedGroups>
}

export interface ClusterView {
  /** Whether this node is cut off from NATS. All other nodes are `unknown` then. */
  readonly isCutOff: boolean
  /** This node first, then by name. */
  readonly nodes: readonly PresentNode[]
  readonly absent: readonly AbsentNode[]
  readonly caches: readonly CacheView[]
}

export type Severity = 'critical' | 'warning'

/** One cause, its effects, and one action. Commands are enclosed in backticks. */
export interface Alert {
  readonly severity: Severity
  readonly title: string
  readonly details: readonly string[]
  readonly action: string
  /** What to do only if the action is impossible. */
  readonly lastResort?: string
  /** The rule of docs/monitoring/alerts.yml that fires if it lasts. */
  readonly rule?: string
}

/** A drain, a split, a merge, or a node that fetches data. */
export interface Operation {
  readonly title: string
  readonly state: 'running' | 'stuck' | 'done'
  readonly progress: string
  /** From 0 to 1. */
  readonly share: number
  /** By the wall clock. */
  readonly endedMs?: number
}

export interface Overview extends ClusterView {
  readonly cluster: string
  readonly node: string
  readonly version: string
  /** By the wall clock of the node. */
  readonly atMs: number
  readonly readsLag: boolean
  /** The critical ones first. */
  readonly alerts: readonly Alert[]
  readonly operations: readonly Operation[]
  /**
   * Whether answers are still missing. If so, the absence of alerts does not mean that all is well.
   */
  readonly isPartial: boolean
}
