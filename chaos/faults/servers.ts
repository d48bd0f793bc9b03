/** NATS servers that are down, or that nodes must not use. */
import { subjectsOf } from '../../replication/messages/subjects.js'
import type { ScenarioContext } from '../scenario.js'
import { anyNode, type Fault } from './fault.js'

/**
 * Picks a server that nodes use. Some may be unused, because nodes do not move back to a restarted
 * server.
 */
export function anyServer ({ cluster, chance }: ScenarioContext): number {
  const all = [...cluster.nats.ports.keys()]
  const names = [...cluster.nodes.keys()]
  const used = all.filter(n => names.some(name => cluster.linksOf(name)[n]?.isUsed === true))
  return chance.pick(used.length === 0 ? all : used)
}

/** A connection this old was accepted, because a refused one ends much sooner. */
const TAKEN_MS = 1000
/** Nodes have found the only server within this time. */
const USED_MS = 3500

export const serverFaults: readonly Fault[] = [
  {
    name: 'server-killed',
    shows: 'nodes and clients go to another nats-server when theirs dies',
    run: async context => {
      const server = anyServer(context)
      await context.cluster.killServer(server)
      await context.sleep(context.chance.between(500, 5000))
      await context.cluster.startServer(server)
    }
  },
  {
    name: 'servers-away',
    shows: 'while all NATS servers are down, nothing is lost and no existing record reads as ' +
      'missing',
    run: async ({ cluster, sleep, chance }) => {
      const all = [...cluster.nats.ports.keys()]
      await Promise.all(all.map(n => cluster.killServer(n)))
      await sleep(chance.between(300, 5000))
      await Promise.all(all.map(n => cluster.startServer(n)))
    }
  },
  {
    name: 'servers-rolled',
    shows: 'a rolling restart of all NATS servers in lame duck mode does no harm',
    run: async ({ cluster, sleep }) => {
      for (const n of cluster.nats.ports.keys()) {
        cluster.onFault(`nats-server ${n} enters lame duck mode`)
        cluster.nats.at(n).signal('SIGUSR2')
        await sleep(2500)
        await cluster.nats.at(n).stop()
        await cluster.startServer(n)
      }
    }
  },
  {
    name: 'permission-revoked',
    shows: 'a node that may not publish its heartbeats says so, and does no harm',
    run: async context => {
      const { cluster, sleep, expect } = context
      const name = anyNode(context)
      const loggedBefore = cluster.eventsOf(name, 'connection-problem')
      cluster.onFault(`${name} may not publish its heartbeats`, 'cut')
      await cluster.nats.deny([subjectsOf('chaos').heartbeat(name)])
      await sleep(6000)
      await cluster.nats.deny([])
      cluster.onFault(`${name} may publish its heartbeats`, 'mend')
      expect(
        cluster.eventsOf(name, 'connection-problem') > loggedBefore,
        `${name} reports the permission that it lacks`
      )
    }
  },
  {
    name: 'certificate-expired',
    shows: 'no node uses a NATS server whose certificate has expired, even if it is the only one',
    run: async context => {
      const { cluster, sleep, expect } = context
      const server = anyServer(context)
      if (!await cluster.nats.certify(server, 'good')) return false
      const others = [...cluster.nats.ports.keys()].filter(other => other !== server)
      await Promise.all(others.map(other => cluster.killServer(other)))
      const users = (): string[] =>
        [...cluster.nodes.keys()].filter(name =>
          (cluster.linksOf(name)[server]?.usedForMs ?? 0) > TAKEN_MS
        )
      await sleep(USED_MS)
      expect(users().length > 0, 'nodes use a server whose certificate is good')
      cluster.onFault(`the certificate of nats-server ${server} has expired`)
      await cluster.nats.certify(server, 'expired')
      await sleep(USED_MS)
      expect(users().length === 0, `no node uses the server, and not ${users().join()}`)
      await Promise.all(others.map(other => cluster.startServer(other)))
      await cluster.nats.certify(server)
      cluster.onFault(`nats-server ${server} needs no certificate`, 'mend')
      return true
    }
  }
]
