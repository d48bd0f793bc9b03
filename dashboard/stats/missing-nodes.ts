/**
 * One alert covers all missing nodes: which they are, what that means for the data of each cache,
 * and what to do (SPEC W7).
 *
 * A node cannot distinguish a dead peer from a partitioned one, and `millpond forget` on a running
 * peer would give up data needlessly. So it is never the recommended action, and is mentioned only
 * as a last resort.
 */
import type { AbsentNode, Alert, CacheView, ClusterView } from './overview.js'
import { capitalized, counted, listOfNames, named } from './wording.js'

/** The absent nodes that are worth an alert. A node that handed over its data is not. */
export function missingNodesOf ({ absent, caches }: ClusterView): AbsentNode[] {
  const down = absent.filter(({ state }) => state === 'down')
  const stopped = absent.filter(({ state }) => state === 'stopped')
  const latestFirst = stopped.toSorted((a, b) => (b.sinceMs ?? 0) - (a.sinceMs ?? 0))
  const missed = new Set(caches.flatMap(({ name, state, nodes, replicas }) => {
    const ran = latestFirst.filter(it => it.caches.includes(name))
    const isExplained = state === 'unknown' || down.some(it => it.caches.includes(name))
    // Only the last ones to stop have left a gap. Earlier ones were replaced, as in a deploy.
    const gaps = isExplained ? 0 : replicas - nodes.length
    return ran.filter((it, n) => n < gaps || (it.neededFor.includes(name) && state !== 'ok'))
  }))
  return [...down, ...stopped.filter(node => missed.has(node))]
}

/**
 * Whether missing nodes are the reason for the replicas that a cache lacks. One that was replaced
 * is not, unless too few nodes are left.
 */
export function explains (missing: readonly AbsentNode[], cache: CacheView): boolean {
  const lacksNodes = cache.unavailable === 0 && cache.nodes.length < cache.replicas
  return missing.some(it => (lacksNodes ? it.caches : it.neededFor).includes(cache.name))
}

/** @param missing at least one */
export function missingNodesAlert (view: ClusterView, missing: readonly AbsentNode[]): Alert {
  const affected = view.caches.filter(({ name }) => missing.some(it => it.caches.includes(name)))
  const unreachable = affected.filter(({ state }) => state === 'unreachable').map(it => it.name)
  const outages = affected.filter(it =>
    it.state !== 'unknown' && it.unavailable > 0 && explains(missing, it)
  )
  const cause = causeOf(view, missing)
  const title = unreachable.length === 0 || unreachable.length < outages.length
    ? cause
    : `${named('cache', unreachable)} ${
      unreachable.length === 1 ? 'is' : 'are'
    } unreachable: ${cause}`
  const needed = missing.filter(it => outages.some(({ name }) => it.neededFor.includes(name)))
  const lastResort = lastResortOf(outages, needed)
  return {
    severity: outages.length > 0 ? 'critical' : 'warning',
    title: capitalized(title),
    details: [
      ...affected.flatMap(cache => [...effectOn(cache, missing), ...diskRiskOf(cache, view)]),
      ...outages.length > 0 ? [] : unreplicatedWritesOf(missing)
    ],
    action: actionOf(missing),
    ...lastResort !== undefined && { lastResort },
    rule: 'MillpondNodeAway'
  }
}

function causeOf ({ nodes }: ClusterView, missing: readonly AbsentNode[]): string {
  const [down, stopped] = ['down', 'stopped']
    .map(state => missing.filter(it => it.state === state).map(it => it.name)) as [
      string[],
      string[]
    ]
  const isOrAre = down.length === 1 ? 'is' : 'are'
  const doubt = nodes.length === 1 && down.length > 1 ? ', or cut off from this node' : ''
  return [
    ...down.length === 0 ? [] : [`${named('node', down)} ${isOrAre} down${doubt}`],
    ...stopped.length === 0
      ? []
      : [`${named('node', stopped)} ${stopped.length === 1 ? 'was' : 'were'} stopped`]
  ].join(', and ')
}

function effectOn (cache: CacheView, missing: readonly AbsentNode[]): string[] {
  const { name, state, groups, replicas, nodes, unavailable, underReplicated } = cache
  if (state === 'unknown') return [`The state of cache ${name} is not known yet.`]
  if (state === 'ok') return [`Cache ${name} has all its replicas on other nodes.`]
  if (!explains(missing, cache)) return [`Other nodes had already taken over its part of ${name}.`]
  const needed = missing.filter(it => it.neededFor.includes(name))
  const names = listOfNames(needed.map(it => it.name))
  const whereabouts = needed.every(it => it.hasDisk)
    ? `The data is still on the ${needed.length === 1 ? 'disk' : 'disks'} of ${names}.`
    : `The data was in the memory of ${names} only, and is lost if no such process still runs.`
  if (state === 'unreachable') {
    return [`No node runs ${name}, so its reads and writes fail. ${whereabouts}`]
  }
  const some = (count: number): string =>
    `${count} of ${counted(groups, 'placement group')} of ${name} ${count === 1 ? 'has' : 'have'}`
  const outlook = nodes.length < replicas
    ? 'Too few nodes are left to restore the replicas. New writes have only ' +
      `${nodes.length} ${nodes.length === 1 ? 'copy' : 'copies'}.`
    : 'The other nodes are restoring the replicas.'
  return [
    unavailable > 0 &&
    `${some(unavailable)} no reachable replica, so reads of those keys fail. ${whereabouts}`,
    underReplicated > 0 &&
    `${some(underReplicated)} fewer than ${replicas} replicas, so their data is at risk if ` +
      `another node fails. Their reads and writes go on. ${outlook}`
  ].filter(text => text !== false)
}

/** A replica counts as in sync although its disk fails. */
function diskRiskOf ({ name }: CacheView, { nodes }: ClusterView): string[] {
  const failing = nodes.filter(it => it.failingStores.includes(name)).map(it => it.name)
  return failing.length === 0 ? [] : [
    `The latest writes to ${name} are at risk if another node fails, because ` +
    `${named('node', failing)} cannot write to disk.`
  ]
}

/** A partitioned node keeps accepting writes, and no node on this side can know of them. */
function unreplicatedWritesOf (missing: readonly AbsentNode[]): string[] {
  const down = missing.filter(({ state }) => state === 'down')
  if (down.length === 0) return []
  const [has, its, disk] = down.length === 1 ? ['has', 'its', 'disk'] : ['have', 'their', 'disks']
  const place = down.every(it => it.hasDisk) ? `on ${its} ${disk}` : `in ${its} memory`
  return [
    `Any writes that only ${listOfNames(down.map(it => it.name))} ${has} accepted, as in a ` +
    `network partition, are only ${place}.`
  ]
}

function actionOf (missing: readonly AbsentNode[]): string {
  const start = `Start ${named('node', missing.map(it => it.name))} again.`
  if (missing.every(({ state }) => state === 'stopped')) return start
  const [they, their] = missing.length === 1 ? ['it is', 'its'] : ['they are', 'their']
  return `${start} If ${they} running, check ${their} connection to NATS and the links between ` +
    'the NATS servers.'
}

function lastResortOf (
  outages: readonly CacheView[],
  needed: readonly AbsentNode[]
): string | undefined {
  if (outages.length === 0) return undefined
  const names = needed.map(it => it.name)
  if (outages.every(({ state }) => state === 'unreachable')) {
    return `If you removed the cache on purpose, ${forgetCommand(names)} takes it off this page.`
  }
  return needed.some(({ hasDisk }) => hasDisk) ? forgetAdvice(names) : undefined
}

function forgetCommand (nodes: readonly string[]): string {
  return `\`millpond forget ${nodes.length === 1 ? nodes[0] : '<node>'}\``
}

/** The last resort for data that waits for the disks of these nodes. */
export function forgetAdvice (nodes: readonly string[]): string {
  return 'The cluster waits for as long as it takes. Only if a disk is gone for good, run ' +
    `${forgetCommand(nodes)}: data that no other node has is then lost.`
}
