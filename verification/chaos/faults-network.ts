/**
 * Faults of the network: cut, silent or slow links of nodes, clients and servers, failing NATS
 * servers, bad messages, and intruders.
 */
import type { Fields, Value } from '../../engine/base/values.js'
import { limits } from '../../engine/limits.js'
import { connect } from '../../node/client.js'
import { systemPorts } from '../../node/system.js'
import { connectNats } from '../../replication/nats/nats-transport.js'
import { withFormatVersion } from '../../replication/transport/envelope.js'
import { subjectsOf } from '../../replication/transport/subjects.js'
import type { Transport } from '../../replication/transport/transport.js'
import { HostileMessages } from '../sim/faults-hostile.js'
import { OTHER_RELEASE, stopped } from './cluster-nodes.js'
import type { Cluster } from './cluster.js'
import { anyNode, writeBallast, type Fault } from './faults-common.js'
import type { FaultStep } from './findings.js'
import type { Link, LinkTraffic } from './network-links.js'
import { ANYONE, CHAOS, READER, type Login } from './network-nats.js'
import type { ScenarioContext } from './runner.js'

/* NATS servers that are down, or that nodes must not use. */

/**
 * Picks a server that nodes use. Some may be unused, because nodes do not move back to a restarted
 * server.
 */
function anyServer ({ cluster, chance }: ScenarioContext): number {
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

/** About the bandwidth that a node needs in a storm. */
const NARROW_BYTES_PER_SECOND = 1_000_000
/** At this queueing delay, a link begins to apply backpressure. */
const CONGESTED_MS = 250
/** A connection is given up after two pings without an answer: 10 to 15 s. */
const GIVEN_UP_MS = 17_000
/** A node has switched to another server within this time. */
const SPREAD_MS = 2000

type LinkEffect = (traffic: readonly LinkTraffic[]) => boolean

interface LinkFault {
  readonly what: string
  readonly forMs: number
  readonly change: (link: Link) => void
  /** Default: harm. */
  readonly step?: FaultStep
  /** Default: no byte passed through the links. */
  readonly hasEffect?: LinkEffect
  /** The most ballast records to write until the fault takes effect. Default: 0. */
  readonly mostBallast?: number
}

const tookNothing: LinkEffect = all => all.every(({ bytes }) => bytes.there + bytes.back === 0)
const delayedFor = (ms: number): LinkEffect => all => all.some(each => each.longestDelayMs >= ms)

/**
 * Applies a fault to links, and then repairs them.
 * @returns whether the fault had its effect
 */
async function linksFault (
  context: ScenarioContext,
  links: readonly Link[],
  { what, forMs, change, step = 'harm', hasEffect = tookNothing, mostBallast = 0 }: LinkFault
): Promise<boolean> {
  const { cluster, sleep } = context
  cluster.onFault(what, step)
  for (const link of links) change(link)
  const traffic = links.map(link => link.watch())
  const ballast = writeBallast(context, mostBallast, () => hasEffect(traffic))
  const [deleteBallast] = await Promise.all([ballast, sleep(forMs)])
  const hadEffect = hasEffect(traffic)
  await deleteBallast()
  for (const link of links) link.mend()
  cluster.onFault(`ended: ${what}`, 'mend')
  return hadEffect
}

/** Applies a fault to all links of a random node. */
async function onNode (
  context: ScenarioContext,
  faultOf: (node: string) => LinkFault
): Promise<boolean> {
  const name = anyNode(context)
  return await linksFault(context, context.cluster.linksOf(name), faultOf(name))
}

/** Applies a fault to all routes of one server, which partitions the nodes. */
async function onRoutes (
  context: ScenarioContext,
  faultOf: (server: number) => Omit<LinkFault, 'step'>
): Promise<boolean> {
  await spread(context)
  const server = anyServer(context)
  const routes = context.cluster.nats.routesOf(server)
  return await linksFault(context, routes, { ...faultOf(server), step: 'cut' })
}

/**
 * Nodes do not move back to a restarted server. If all have ended up on one server, this moves half
 * of them away, because cutting an unused route would partition nothing.
 */
async function spread ({ cluster, sleep }: ScenarioContext): Promise<void> {
  const links = [...cluster.nodes.keys()].map(name => cluster.linksOf(name))
  const servers = links.map(ofNode => ofNode.findIndex(({ isUsed }) => isUsed))
  if (new Set(servers).size > 1) return
  const leaving = links.slice(0, links.length >> 1).flatMap((ofNode, i) =>
    ofNode[servers[i] as number] ?? []
  )
  for (const link of leaving) link.cut()
  await sleep(SPREAD_MS)
  for (const link of leaving) link.mend()
}

export const linkFaults: readonly Fault[] = [
  {
    name: 'route-cut',
    shows: 'partitioned nodes accept nothing that the other side must decide',
    run: context =>
      onRoutes(context, server => ({
        what: `the routes of nats-server ${server} are cut`,
        forMs: context.chance.between(500, 7000),
        change: link => link.cut()
      }))
  },
  {
    name: 'route-silent',
    shows: 'NATS servers whose route stays open but passes no data do no harm',
    run: context =>
      onRoutes(context, server => ({
        what: `the routes of nats-server ${server} are silent`,
        forMs: context.chance.between(2000, 9000),
        change: link => link.silence()
      }))
  },
  {
    name: 'link-silent',
    shows: 'a connection that stays open but passes no data does no harm',
    run: context =>
      onNode(context, name => ({
        what: `${name} can neither send nor receive`,
        forMs: context.chance.between(2000, 17_000),
        change: link => link.silence(),
        step: 'cut'
      }))
  },
  {
    name: 'link-one-way',
    shows: 'a node that can send but not receive, or the reverse, does no harm',
    run: context => {
      const direction = context.chance.pick(['there', 'back'] as const)
      return onNode(context, name => ({
        what: `one direction of the link to ${name} is blocked (${direction})`,
        forMs: context.chance.between(2000, 8000),
        change: link => link.silence([direction]),
        hasEffect: all => all.every(({ bytes }) => bytes[direction] === 0),
        step: 'cut'
      }))
    }
  },
  {
    name: 'link-late',
    shows: 'a node whose messages take 200 ms gets fewer requests, and delays no call by more ' +
      'than that',
    run: context =>
      onNode(context, name => ({
        what: `messages of ${name} take 200 ms`,
        forMs: 6000,
        change: link => link.slow({ latencyMs: 200, bytesPerSecond: Infinity }),
        hasEffect: delayedFor(200)
      }))
  },
  {
    name: 'link-narrow',
    shows: 'a node behind a slow link catches up once the link is fast again',
    run: context =>
      onNode(context, name => ({
        what: `1 MB/s to ${name}`,
        forMs: 6000,
        change: link => link.slow({ latencyMs: 5, bytesPerSecond: NARROW_BYTES_PER_SECOND }),
        hasEffect: delayedFor(CONGESTED_MS),
        mostBallast: 30
      }))
  },
  {
    name: 'link-reset',
    shows: 'connections that drop repeatedly cost one repair each',
    run: async context => {
      const { cluster, sleep } = context
      const name = anyNode(context)
      for (let times = 0; times < 5; times++) {
        cluster.onFault(`the connections of ${name} drop`)
        for (const link of cluster.linksOf(name)) link.reset()
        await sleep(700)
      }
    }
  },
  {
    name: 'link-half-open',
    shows: 'a node abandons a half-open connection, and opens a new one',
    run: async context => {
      const name = anyNode(context)
      const [link, ...others] = context.cluster.linksOf(name).toSorted((a, b) =>
        b.usedForMs - a.usedForMs
      )
      if (link === undefined || others.length === 0) return false
      const wasSilent = await linksFault(context, [link], {
        what: `the connection of ${name} is half-open`,
        forMs: GIVEN_UP_MS,
        change: each => each.silence(),
        step: 'cut'
      })
      if (!wasSilent) return false
      context.expect(others.some(({ isUsed }) => isUsed), `${name} opens a new connection`)
      return true
    }
  },
  {
    name: 'client-cut-off',
    shows: 'a client whose connection stops passing data gets errors in time, and recovers ' +
      'afterwards',
    run: async context => {
      const { cluster, chance } = context
      const remote = cluster.options.clients?.find(({ isLinked }) => isLinked)
      if (remote === undefined) return false
      return await linksFault(context, cluster.linksOf(remote.name), {
        what: `${remote.name} can neither send nor receive`,
        forMs: chance.between(1000, 9000),
        change: link => link.silence()
      })
    }
  },
  {
    name: 'cable-pulled',
    shows: 'a node whose packets are all lost for a while recovers fully',
    run: async ({ cluster, sleep, chance }) => {
      const { cabled } = cluster.options
      if (cabled === undefined || !cluster.nodes.has(cabled)) return false
      if (!await cluster.pullCable(cabled)) return false
      await sleep(chance.between(1000, 9000))
      await cluster.plugIn(cabled)
      return true
    }
  }
]

/* Messages and records that no healthy program would send. */

const FORGED = 300
const PAUSE_MS = 10
const CAPTURE_MS = 1000
/** A put may still be affected by the previous fault. */
const ATTEMPTS = 4
/** Larger than any sensible field, and below the size limit of an entry. */
const LARGE_CHARS = 200_000

export const messageFaults: readonly Fault[] = [
  {
    name: 'messages-forged',
    shows: 'a client with valid credentials that sends damaged, late and forged messages does no ' +
      'harm',
    run: context => forge(context)
  },
  {
    name: 'version-unknown',
    shows: 'messages of an unknown format version are refused, and no others',
    run: context =>
      whileSent(context, 'messages of another version', async transport => {
        let left = FORGED
        const subscription = transport.subscribe('mp.chaos.>', ({ subject, bytes }) => {
          if (left-- <= 0) return // it also receives its own messages
          // Such a heartbeat would keep any node from starting (SPEC R29).
          if (!subject.includes('.hb.')) {
            transport.publish(subject, withFormatVersion(255, bytes, subject))
          }
        })
        await context.sleep(3000)
        subscription.close()
      })
  },
  {
    name: 'records-odd',
    shows: 'the largest and most unusual valid records reach every reader',
    run: async ({ cluster, truth, expect }) => {
      cluster.onFault('odd records are written')
      const records = {
        [`odd ${'k'.repeat(limits.maxKeyBytes - 4)}`]: { large: 'é'.repeat(LARGE_CHARS / 2) },
        'odd \u0000 key': { constructor: 1, toString: -0.5 },
        'odd deep': { value: nested(limits.maxValueDepth - 1) },
        'odd wide': Object.fromEntries(
          Array.from({ length: limits.maxFieldsPerWrite }, (_, i) => [`f${i}`, i])
        )
      }
      for (const [key, fields] of Object.entries<Fields>(records)) {
        let isDone = false
        for (let attempt = 0; attempt < ATTEMPTS && !isDone; attempt++) {
          const put = cluster.cache.put(key, fields, { ack: 'all' })
          isDone = await truth.outcomeOf('the put of an odd record', put) === 'done'
        }
        if (isDone) truth.keeps(key, fields)
        expect(isDone, `the record ${JSON.stringify(key.slice(0, 20))} is accepted`)
      }
    }
  }
]

/**
 * Captures messages, and sends damaged, delayed and forged versions of them.
 * @param login the sender's login. Default: one with all permissions
 */
function forge (context: ScenarioContext, login?: Login): Promise<void> {
  return whileSent(context, 'hostile messages', async transport => {
    const { cluster, chance, sleep } = context
    const hostile = new HostileMessages(chance, { hit () {} }, () => ({
      limits,
      maxMessageBytes: transport.maxMessageBytes,
      inject: (subject, bytes, replyTo) => transport.publish(subject, bytes, replyTo)
    }))
    for (const name of cluster.nodes.keys()) {
      // After the last forged heartbeats a node may count as gone for a moment.
      const status = await cluster.client.statusOf(name).catch(() => undefined)
      if (status !== undefined) hostile.met(status.incarnation)
    }
    // Capture with full permissions: a restricted login would receive nothing, and so have nothing
    // to forge.
    const listener = await connectAs(cluster)
    listener.subscribe('mp.chaos.>', message => hostile.record(message))
    try {
      await sleep(CAPTURE_MS)
    } finally {
      await listener.close() // it would capture the forged messages
    }
    for (let sent = 0; sent < FORGED; sent++) {
      hostile.send()
      await sleep(PAUSE_MS)
    }
  }, login)
}

function connectAs (cluster: Cluster, login?: Login): Promise<Transport> {
  return connectNats({
    servers: cluster.nats.urls,
    name: 'forger',
    ...cluster.nats.accessOf(ANYONE),
    ...login,
    inboxPrefix: subjectsOf(CHAOS).inbox(login?.user ?? ANYONE),
    limits,
    timers: systemPorts.timers,
    random: systemPorts.random,
    onProblem: () => {}
  })
}

/** Sends over a separate connection, and expects nodes to log that they refuse the messages. */
async function whileSent (
  { cluster, expect }: ScenarioContext,
  what: string,
  send: (transport: Transport) => Promise<void>,
  login?: Login
): Promise<void> {
  const transport = await connectAs(cluster, login)
  const loggedBefore = refusals(cluster)
  cluster.onFault(`${what} are sent`)
  try {
    await send(transport)
  } finally {
    await transport.close()
  }
  cluster.onFault(`no more ${what}`, 'mend')
  expect(refusals(cluster) > loggedBefore, `nodes report that they refuse ${what}`)
}

/** Counts how often nodes have logged a refused message. */
function refusals (cluster: Cluster): number {
  return [...cluster.nodes.keys()].reduce(
    (sum, name) => sum + cluster.eventsOf(name, 'message-refused'),
    0
  )
}

function nested (depth: number): Value {
  return depth === 0 ? 1 : { x: nested(depth - 1) }
}

/* Programs that can reach the cluster's servers, but must be refused. */

/** A process starts within this time even on a busy machine. */
const DISCOVERY_MS = 60_000
/** A node that believed it was the first would be ready in a third of this time. */
const LEFT_ALONE_MS = 5000
const TRIED_RECORDS = 20
/** A write that is let through is acknowledged within this time. */
const TRIED_MS = 3000

export const intruderFaults: readonly Fault[] = [
  {
    name: 'release-other',
    shows: 'a node of a later release is refused, says so, and does not begin a cluster of its own',
    run: async ({ cluster, sleep, until, expect }) => {
      const loggedBefore = refusals(cluster)
      cluster.onFault('a node of a later release starts')
      const node = cluster.startIntruder('later-release', OTHER_RELEASE)
      try {
        await until(
          () => node.stderr.includes('"reason":"version"') && refusals(cluster) > loggedBefore,
          'both releases to report that they refuse the other',
          DISCOVERY_MS
        )
        await sleep(LEFT_ALONE_MS)
        expect(node.stdout === '', `the later release is not ready; it says ${node.stdout}`)
      } finally {
        const { signal } = await stopped(node)
        expect(signal !== 'SIGKILL', 'the later release ends when it is stopped')
        cluster.onFault('the node of the later release has ended', 'mend')
      }
    }
  },
  {
    name: 'role-exceeded',
    shows: 'a program with the login of a reader changes no record, whatever it sends',
    run: async context => {
      const { cluster, truth, expect } = context
      const { cluster: name, cache, servers, access } = cluster.childConfig()
      const login = { user: READER, pass: READER }
      const client = await connect(
        { cluster: name, name: READER, nats: { servers, ...access, ...login } },
        { onEvent: () => {} }
      )
      cluster.onFault('a reader deletes records')
      try {
        // The final check verifies that each of these records still exists.
        const keys = truth.keptBefore(truth.nowMs).slice(0, TRIED_RECORDS)
        const deletes = await Promise.allSettled(
          keys.map(key => client.cache(cache).delete(key, { timeoutMs: TRIED_MS }))
        )
        const taken = deletes.filter(({ status }) => status === 'fulfilled').length
        expect(keys.length > 0 && taken === 0, `no delete by a reader is accepted; ${taken} were`)
      } finally {
        await client.close()
      }
      await forge(context, login)
    }
  }
]
