/** Links that are cut, silent or slow: of nodes, of clients, and between servers. */
import type { Link, LinkTraffic } from '../network/link.js'
import type { Arena } from '../scenario.js'
import type { FaultStep } from '../fault-step.js'
import { writeBallast } from './ballast.js'
import { anyNode, type Fault } from './fault.js'
import { anyServer } from './servers.js'

/** About what a node needs in a storm. */
const NARROW_BYTES_PER_SECOND = 1_000_000
/** With such a queue a link begins to hold its sender up. */
const CONGESTED_MS = 250
/** A connection is given up after two pings without an answer: 10 to 15 s. */
const GIVEN_UP_MS = 17_000
/** A node has found another server by then. */
const SPREAD_MS = 2000

type LinkEffect = (traffic: readonly LinkTraffic[]) => boolean

interface LinkFault {
  readonly what: string
  readonly forMs: number
  readonly change: (link: Link) => void
  /** Default: harm. */
  readonly step?: FaultStep
  /** Default: the links took no byte. */
  readonly hasEffect?: LinkEffect
  /** Large records are written until it has its effect, so many at most. Default: 0. */
  readonly mostBallast?: number
}

const tookNothing: LinkEffect = all => all.every(({ bytes }) => bytes.there + bytes.back === 0)
const delayedFor = (ms: number): LinkEffect => all => all.some(each => each.longestDelayMs >= ms)

/** Does something to links, and mends them. @returns whether that had its effect */
async function linksFault (
  arena: Arena,
  links: readonly Link[],
  { what, forMs, change, step = 'harm', hasEffect = tookNothing, mostBallast = 0 }: LinkFault
): Promise<boolean> {
  const { cluster, sleep } = arena
  cluster.onFault(what, step)
  for (const link of links) change(link)
  const traffic = links.map(link => link.watch())
  const ballast = writeBallast(arena, mostBallast, () => hasEffect(traffic))
  const [deleteBallast] = await Promise.all([ballast, sleep(forMs)])
  const hadEffect = hasEffect(traffic)
  await deleteBallast()
  for (const link of links) link.mend()
  cluster.onFault(`ended: ${what}`, 'mend')
  return hadEffect
}

/** Does it to all links of one of the nodes. */
async function onNode (arena: Arena, faultOf: (node: string) => LinkFault): Promise<boolean> {
  const name = anyNode(arena)
  return await linksFault(arena, arena.cluster.linksOf(name), faultOf(name))
}

/** Does it to all routes of a server, which keeps nodes apart. */
async function onRoutes (
  arena: Arena,
  faultOf: (server: number) => Omit<LinkFault, 'step'>
): Promise<boolean> {
  await spread(arena)
  const server = anyServer(arena)
  const routes = arena.cluster.nats.routesOf(server)
  return await linksFault(arena, routes, { ...faultOf(server), step: 'cut' })
}

/**
 * Nodes stay where they are when a server is started again. Where all have come together at one,
 * half of them go to others: a route between servers that nobody uses keeps nobody apart.
 */
async function spread ({ cluster, sleep }: Arena): Promise<void> {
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
    run: arena =>
      onRoutes(arena, server => ({
        what: `the routes of nats-server ${server} are cut`,
        forMs: arena.chance.between(500, 7000),
        change: link => link.cut()
      }))
  },
  {
    name: 'route-silent',
    shows: 'NATS servers whose route stays open but passes no data do no harm',
    run: arena =>
      onRoutes(arena, server => ({
        what: `the routes of nats-server ${server} are silent`,
        forMs: arena.chance.between(2000, 9000),
        change: link => link.silence()
      }))
  },
  {
    name: 'link-silent',
    shows: 'a connection that stays open but passes no data does no harm',
    run: arena =>
      onNode(arena, name => ({
        what: `${name} can neither send nor receive`,
        forMs: arena.chance.between(2000, 17_000),
        change: link => link.silence(),
        step: 'cut'
      }))
  },
  {
    name: 'link-one-way',
    shows: 'a node that can send but not receive, or the reverse, does no harm',
    run: arena => {
      const direction = arena.chance.pick(['there', 'back'] as const)
      return onNode(arena, name => ({
        what: `one direction of the link to ${name} is blocked (${direction})`,
        forMs: arena.chance.between(2000, 8000),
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
    run: arena =>
      onNode(arena, name => ({
        what: `messages of ${name} take 200 ms`,
        forMs: 6000,
        change: link => link.slow({ latencyMs: 200, bytesPerSecond: Infinity }),
        hasEffect: delayedFor(200)
      }))
  },
  {
    name: 'link-narrow',
    shows: 'a node behind a slow link catches up once the link is fast again',
    run: arena =>
      onNode(arena, name => ({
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
    run: async arena => {
      const { cluster, sleep } = arena
      const name = anyNode(arena)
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
    run: async arena => {
      const name = anyNode(arena)
      const [link, ...others] = arena.cluster.linksOf(name).toSorted((a, b) =>
        b.usedForMs - a.usedForMs
      )
      if (link === undefined || others.length === 0) return false
      const wasSilent = await linksFault(arena, [link], {
        what: `the connection of ${name} is half-open`,
        forMs: GIVEN_UP_MS,
        change: each => each.silence(),
        step: 'cut'
      })
      if (!wasSilent) return false
      arena.expect(others.some(({ isUsed }) => isUsed), `${name} opens a new connection`)
      return true
    }
  },
  {
    name: 'client-cut-off',
    shows: 'a client whose connection stops passing data gets errors in time, and recovers ' +
      'afterwards',
    run: async arena => {
      const { cluster, chance } = arena
      const remote = cluster.options.clients?.find(({ isLinked }) => isLinked)
      if (remote === undefined) return false
      return await linksFault(arena, cluster.linksOf(remote.name), {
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
