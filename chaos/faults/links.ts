/** Links that are cut, silent or slow: of nodes, of clients, and between servers. */
import type { Link, LinkTraffic } from '../network/link.js'
import type { ScenarioContext } from '../scenario.js'
import type { FaultStep } from '../fault-step.js'
import { writeBallast } from './ballast.js'
import { anyNode, type Fault } from './fault.js'
import { anyServer } from './servers.js'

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
async function onNode (context: ScenarioContext, faultOf: (node: string) => LinkFault): Promise<boolean> {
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
