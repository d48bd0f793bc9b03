/** All that health and metrics are told of a node, and of a client. */
import { cachesRunBy } from '../../replication/membership/heartbeat.js'
import { isHintPattern } from '../../replication/messages/subjects.js'
import type { Transport } from '../../replication/transport/transport.js'
import type { ConsumerStatus } from '../../pubsub/requests/status-protocol.js'
import type { Inside } from '../inside.js'
import type { Vitals } from '../observe/health.js'
import { LagSampler } from '../observe/lag-looks.js'
import { storeSizes } from '../observe/store-sizes.js'
import type { Environment } from '../wiring.js'
import type { LocalNode, NodeCaches } from './local-node.js'

export function nodeVitals (
  node: LocalNode,
  stores: NodeCaches,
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
