/** All that health and metrics are told of a node, and of a client. */
import { cachesRunBy } from '../../replication/membership/heartbeat.js'
import { isOfHints } from '../../replication/messages/subjects.js'
import type { Transport } from '../../replication/transport/transport.js'
import type { ConsumerStatus } from '../../pubsub/requests/status-protocol.js'
import type { Inside } from '../inside.js'
import type { Vitals } from '../observe/health.js'
import { LagLooks } from '../observe/lag-looks.js'
import { storeSizes } from '../observe/store-sizes.js'
import type { Surroundings } from '../wiring.js'
import type { LocalNode, NodeCaches } from './local-node.js'

export function nodeVitals (
  node: LocalNode,
  stores: NodeCaches,
  { ports, limits, metrics }: Surroundings
): Vitals {
  const { messenger, membership, replicas } = node.inside
  let isClosed = false
  void node.ended.then(() => isClosed = true)
  const sizes = storeSizes(stores, ports.timers)
  const everyMs = metrics?.lagEveryMs ?? 0
  const lag = new LagLooks({
    clock: ports.clock,
    limits,
    everyMs,
    // Of the nodes that run a cache, the first by name. Two look while their views differ.
    inCharge () {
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
      // It serves from memory. But the next node may be the last one that can store.
      const failing = [...replicas].filter(([, replica]) => replica.isStoreFailing)
        .map(([cache]) => `${node.name} cannot write its store of ${cache}`)
      return [...failing, node.waitsFor ?? []].flat().join('; ') || undefined
    },
    async shown () {
      // That counts the records in steps. A node that closes answers no request.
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
    problem: () => refusalProblem(messenger.transport) ?? unheldProblem(consumers.status()),
    waitsFor: () => undefined,
    shown: () => ({ members: [...membership.members.keys()], consumers: consumers.status() })
  }
}

/** A line on the first subscription without which it cannot work, if the server refuses one. */
function refusalProblem (
  { refusedPatterns = [], subscriptionProblem }: Transport
): string | undefined {
  if (subscriptionProblem !== undefined) return subscriptionProblem
  const found = refusedPatterns.find(pattern => !isOfHints(pattern))
  return found &&
    `NATS refuses the subscription to ${found}. Grant the output of millpond permissions`
}

/** A line on the first consumer that misses nodes to read from, if there is one. */
function unheldProblem (consumers: readonly ConsumerStatus[]): string | undefined {
  const found = consumers.find(({ groupsWithoutHolder }) => groupsWithoutHolder > 0)
  if (found === undefined) return undefined
  const { cache, groupsWithoutHolder: count } = found
  return `${count} placement group${count === 1 ? '' : 's'} of cache ${cache} ` +
    `${count === 1 ? 'has' : 'have'} no reachable replica`
}
