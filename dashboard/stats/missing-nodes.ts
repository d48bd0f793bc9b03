/**
 * The one alert for all nodes that are missing: which they are, what that means for the data of
 * each cache, and what to do (SPEC W7).
 *
 * A node cannot tell a dead peer from one that a partition has cut off. `millpond forget` on a peer
 * that still runs would give up data for nothing. So it is never the action, and is named only if
 * data waits for a disk.
 */
import type { AbsentNode, Alert, CacheView, ClusterView } from './overview.js'
import { capitalized, counted, listOfNames, named } from './wording.js'

/** The absent nodes that explain something. A node that handed its data over explains nothing. */
export function missingNodesOf ({ absent, caches }: ClusterView): AbsentNode[] {
  const down = absent.filter(({ state }) => state === 'down')
  const lacksNodes = ({ name, state, nodes, replicas }: CacheView): boolean =>
    state !== 'unknown' && nodes.length < replicas && !down.some(it => it.caches.includes(name))
  const isMissed = (node: AbsentNode): boolean =>
    caches.some(cache =>
      node.caches.includes(cache.name) &&
      (lacksNodes(cache) || (node.isNeeded && cache.state !== 'ok'))
    )
  return [...down, ...absent.filter(node => node.state === 'stopped' && isMissed(node))]
}

/**
 * @param missing at least one
 * @param lossy the caches that went on without a store lately. Their data is not called safe,
 *   and neither is that of a cache with a disk that fails
 */
export function missingNodesAlert (
  view: ClusterView,
  missing: readonly AbsentNode[],
  lossy: ReadonlySet<string>
): Alert {
  const affected = view.caches.filter(({ name }) => missing.some(it => it.caches.includes(name)))
  const unreachable = affected.filter(({ state }) => state === 'unreachable').map(it => it.name)
  const outages = affected.filter(it => it.state !== 'unknown' && it.unavailable > 0)
  const cause = causeOf(view, missing)
  const title = unreachable.length === 0 || unreachable.length < outages.length
    ? cause
    : `${named('cache', unreachable)} ${
      unreachable.length === 1 ? 'is' : 'are'
    } unreachable: ${cause}`
  const doubtful = new Set([...lossy, ...view.nodes.flatMap(it => it.failingStores)])
  const isSafe = affected.every(({ name, state }) => state === 'ok' && !doubtful.has(name))
  const lastResort = lastResortOf(outages, missing)
  return {
    severity: outages.length > 0 ? 'critical' : 'warning',
    title: capitalized(title),
    details: isSafe
      ? ['No data is at risk: every placement group has all its replicas on other nodes.']
      : affected.flatMap(cache => effectOn(cache, missing, doubtful.has(cache.name))),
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

function effectOn (cache: CacheView, missing: readonly AbsentNode[], isInDoubt: boolean): string[] {
  const { name, state, groups, replicas, nodes, unavailable, underReplicated } = cache
  const some = (count: number): string =>
    `${count} of ${counted(groups, 'placement group')} of ${name} ${count === 1 ? 'has' : 'have'}`
  const its = missing.filter(it => it.caches.includes(name))
  const names = listOfNames(its.map(it => it.name))
  const whereabouts = its.every(it => it.hasDisk)
    ? `The data is still on the ${its.length === 1 ? 'disk' : 'disks'} of ${names}.`
    : `The data was in the memory of ${names} only, and is lost if no such process still runs.`
  switch (state) {
    case 'unknown':
      return []
    case 'ok':
      return isInDoubt ? [] : [`Cache ${name} has all its replicas on other nodes.`]
    case 'unreachable':
      return [`No node runs ${name}, so its reads and writes fail. ${whereabouts}`]
    case 'partly-unavailable':
      return [
        `${some(unavailable)} no reachable replica, so reads of those keys fail. ${whereabouts}`
      ]
    case 'under-replicated':
      return [
        `${some(underReplicated)} fewer than ${replicas} replicas, so their data is at risk if ` +
        'another node fails. Reads and writes go on. ' +
        (nodes.length < replicas
          ? 'Too few nodes are left to restore the replicas.'
          : 'The other nodes are restoring the replicas.')
      ]
  }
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
  missing: readonly AbsentNode[]
): string | undefined {
  if (outages.length === 0) return undefined
  const command = `\`millpond forget ${missing.length === 1 ? missing[0]?.name : '<node>'}\``
  if (outages.every(({ state }) => state === 'unreachable')) {
    return `If you removed the cache on purpose, ${command} takes it off this page.`
  }
  return missing.some(({ hasDisk }) => hasDisk)
    ? 'The cluster waits for as long as it takes. Only if a disk is gone for good, run ' +
      `${command}: data that no other node has is then lost.`
    : undefined
}
