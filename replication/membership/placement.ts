/**
 * Replica placement across zones and hosts, without a coordinator. Every node computes the same
 * owners from the same member list, so no table is sent. A node that joins or leaves moves the
 * placement groups that it gains or loses, and a few more to keep the other nodes even.
 *
 * It uses weighted rendezvous hashing: each member draws a score for each group, and the highest R
 * own it, preferring distinct zones and then distinct hosts (SPEC R40). Sources: Thaler &
 * Ravishankar, "A Name-Based Mapping Scheme for Rendezvous" (1996); weights after Schindelhauer &
 * Schomaker, "Weighted Distributed Hash Tables" (2005): score = -weight / ln(hash). The number of
 * groups on each node is then capped (load-cap.ts). So an owner need not rank among the highest R,
 * and any change of the members can take a group from a node that stays.
 */
import { hash32 } from '../../engine/base/hash.js'
import type { Pace } from '../../engine/timing.js'
import type { CacheShape } from './cache-config.js'
import { capLoads, type Bidder } from './load-cap.js'

/*
 * The distance between two processes, by their configured zones and hosts (SPEC R41).
 *
 *   same host < same zone < far < heartbeat is late
 *
 * A process with neither zone nor host is far from all others, so distance has no effect on it.
 *
 * Invariant: distance only orders replicas that are equally eligible for a request. It never adds
 * or removes a candidate.
 */

/** Where a process runs. */
export interface Locality {
  readonly zone?: string | undefined
  /** The same host name in two zones means two hosts. */
  readonly host?: string | undefined
}

export const DISTANCE = { sameHost: 0, sameZone: 1, far: 2, late: 3 } as const

export function hasLocality ({ zone, host }: Locality): boolean {
  return zone !== undefined || host !== undefined
}

/** If a process has a host but no zone, it matches that host name in any zone. */
export function distanceBetween (a: Locality, b: Locality): number {
  const haveZones = a.zone !== undefined && b.zone !== undefined
  if (haveZones && a.zone !== b.zone) return DISTANCE.far
  if (a.host !== undefined && a.host === b.host) return DISTANCE.sameHost
  return haveZones ? DISTANCE.sameZone : DISTANCE.far
}

/** A node in view. */
export interface NodeInView extends Locality {
  /**
   * The arrival of its last heartbeat, on the elapsedWithSuspendMs clock like every `nowMs` in this
   * file.
   */
  readonly lastHeardMs: number
}

/**
 * After this much silence a node is no longer preferred for being near (SPEC R41). That is two
 * missed heartbeats, or more if a long failure timeout suggests that they are often late.
 */
export function lateHeartbeatMs ({ heartbeatMs, failureTimeoutMs }: Pace): number {
  return Math.max(heartbeatMs * 2, failureTimeoutMs / 2)
}

/** The time from which the node's next heartbeat counts as late. */
export function lateFromMs ({ lastHeardMs }: NodeInView, pace: Pace): number {
  return lastHeardMs + lateHeartbeatMs(pace)
}

/**
 * A node whose heartbeat is late ranks last. A dead node stays in view for the failure timeout, and
 * all requests from its zone would otherwise wait for it meanwhile.
 */
export function distanceTo (node: NodeInView, from: Locality, pace: Pace, nowMs: number): number {
  if (!hasLocality(from)) return DISTANCE.far
  return nowMs >= lateFromMs(node, pace) ? DISTANCE.late : distanceBetween(from, node)
}

/** The zone by which replicas are spread. A host or node without a zone is a zone of its own. */
export function zoneOf (node: Locality & { readonly id: string }): string {
  return node.zone === undefined ? hostOf(node) : `zone ${node.zone}`
}

/**
 * The host by which replicas are spread. It lies within one zone. A node without a host counts as
 * its own host.
 */
function hostOf ({ id, zone, host }: Locality & { readonly id: string }): string {
  return host === undefined ? `node ${id}` : `host ${JSON.stringify([zone, host])}`
}

export interface Place extends Locality {
  readonly id: string
  /**
   * Its share of the placement groups, relative to other members. With 0, as for a node that is
   * about to leave, it gets none. Default: 1.
   */
  readonly weight?: number
  /** Whether it is chosen after all others, whatever its zone and host. */
  readonly isLast?: boolean
}

/**
 * The weight that a drained node announces (SPEC R45). It loses against every other weight. It is
 * not 0, because the node stays and takes the groups that no other node can.
 */
export const DRAINED_WEIGHT = 2 ** -100

/** Whether two heartbeats of a node give it the same placement groups. */
export function isSamePlace (a: Place | undefined, b: Place): boolean {
  return a !== undefined && a.weight === b.weight && a.zone === b.zone && a.host === b.host
}

/**
 * A member's pseudo-random draw for one placement group. Smaller is better, and it never changes.
 */
function drawOf (cache: string, group: number, id: string): number {
  return -Math.log((hash32(`${cache}/${group}/${id}`) + 0.5) / 2 ** 32)
}

/** Every member, best first, for one placement group. Ties break by id. */
export function rank (cache: string, group: number, members: readonly Place[]): string[] {
  return members
    .map(({ id, weight = 1 }) => ({ id, score: weight / drawOf(cache, group, id) }))
    .sort((a, b) => b.score - a.score || (a.id < b.id ? -1 : 1))
    .map(({ id }) => id)
}

interface Candidate extends Bidder {
  readonly isLast: boolean
}

/**
 * With fewer placement groups, loads are not capped. One group is then more than a tenth of a share
 * in all but the smallest clusters, so a cap would move data and still miss its bound.
 */
export const MIN_CAPPED_GROUPS = 32

/**
 * Computes the owners of all placement groups of a cache, incrementally as members join and leave.
 *
 * 200 members and 1,024 groups need 200,000 draws, so a member's draws are cached while it is in
 * view. If all owners of a group have stayed, only new members are compared with them: a member
 * that lost against them before still loses. That holds only because each host lies within one zone
 * (hostOf). The cap is applied to that result, and never to an earlier capped one, so the owners do
 * not depend on the order in which members came and went.
 */
export class Placement {
  readonly #cache: string
  readonly #shape: Pick<CacheShape, 'replicas'>
  #candidates: ReadonlyMap<string, Candidate> = new Map()
  /** By placement group, its owners before the cap, best first. */
  #uncapped: ReadonlyArray<readonly Candidate[]>

  /** @param shape its number of replicas may change later */
  constructor (cache: string, shape: Omit<CacheShape, 'shards'>) {
    this.#cache = cache
    this.#shape = shape
    this.#uncapped = Array.from({ length: shape.groups }, () => [])
  }

  /**
   * For each placement group, its owners, in the same order on every node. There are `replicas` of
   * them if enough members exist.
   */
  among (members: readonly Place[]): string[][] {
    this.prepare(members)
    const { replicas } = this.#shape
    // If there are no more takers than replicas, each owns every group, and no copy can move.
    const takers = [...this.#candidates.values()].filter(({ isLast }) => !isLast)
    const isCapped = this.#uncapped.length >= MIN_CAPPED_GROUPS && takers.length > replicas
    const owners = isCapped ? capLoads(this.#uncapped, takers, replicas) : this.#uncapped
    return owners.map(each => each.map(({ id }) => id))
  }

  /** Does the part of `among` that later calls reuse: the draws, and the owners before the cap. */
  prepare (members: readonly Place[]): void {
    const before = this.#candidates
    const { replicas } = this.#shape
    const now = members.filter(({ weight = 1 }) => weight > 0).map(each => this.#candidate(each))
    const fresh = now.filter(each => before.get(each.id) !== each)
    this.#candidates = new Map(now.map(each => [each.id, each]))
    this.#uncapped = this.#uncapped.map((owners, group) => {
      // The best of the `isLast` members depends on the zones of all that are picked before it.
      const haveStayed = owners.length >= replicas &&
        owners.every(each => !each.isLast && this.#candidates.get(each.id) === each)
      return pick(haveStayed ? [...owners, ...fresh] : now, group, replicas)
    })
  }

  /** Returns the same object as before if the member has not changed. */
  #candidate ({ id, weight = 1, zone: inZone, host: onHost, isLast = false }: Place): Candidate {
    const node = { id, zone: inZone, host: onHost }
    const [zone, host] = [zoneOf(node), hostOf(node)]
    const known = this.#candidates.get(id)
    const isThere = known?.zone === zone && known.host === host
    if (isThere && known.weight === weight && known.isLast === isLast) return known
    const draws = known?.draws ??
      Float64Array.from(this.#uncapped, (_, group) => drawOf(this.#cache, group, id))
    return { id, weight, zone, host, isLast, draws }
  }
}

/**
 * Picks the best of each zone. If zones run out, it picks the best of each unused host, and then
 * the rest.
 */
function pick (candidates: readonly Candidate[], group: number, most: number): Candidate[] {
  const picked: Candidate[] = []
  const first = candidates.filter(({ isLast }) => !isLast)
  while (picked.length < Math.min(most, candidates.length)) {
    const open = picked.length < first.length ? first : candidates
    const next = best(open, group, ({ zone }) => picked.every(each => each.zone !== zone)) ??
      best(open, group, ({ host }) => picked.every(each => each.host !== host)) ??
      best(open, group, candidate => !picked.includes(candidate))
    picked.push(next as Candidate)
  }
  return picked
}

function best (
  candidates: readonly Candidate[],
  group: number,
  isOpen: (candidate: Candidate) => boolean
): Candidate | undefined {
  let found: Candidate | undefined
  let most = 0
  for (const candidate of candidates) {
    const score = candidate.weight / (candidate.draws[group] as number)
    if (score < most || (score === most && found !== undefined && found.id < candidate.id)) continue
    if (!isOpen(candidate)) continue
    found = candidate
    most = score
  }
  return found
}

/*
 * Describes how the replicas of a cache are spread over zones and hosts, for the status and the
 * dashboard (SPEC R40). It checks the actual replicas, not the owners, because replicas may share a
 * zone or host while placement groups move.
 */

export interface PlacedNode extends Locality {
  readonly id: string
}

export interface Spread {
  /** Such as "3 zones, 6 hosts". */
  readonly summary: string
  readonly warnings: readonly string[]
}

const LEVELS = [['zone', zoneOf], ['host', hostOf]] as const

const counted = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? '' : 's'}`

/**
 * @param nodes the nodes that run the cache
 * @param copies for each placement group, the names of its in-sync replicas
 * @returns undefined if no node has a zone or host
 */
export function spreadOf (
  nodes: readonly PlacedNode[],
  copies: ReadonlyArray<readonly string[]>,
  replicas: number
): Spread | undefined {
  if (!nodes.some(hasLocality)) return undefined
  const [summary, warnings] = [[] as string[], [] as string[]]
  for (const [level, nameOf] of LEVELS) {
    const without = nodes.filter(node => node[level] === undefined)
    if (without.length === nodes.length) continue
    const names = new Map(nodes.map(node => [node.id, nameOf(node)]))
    const distinct = new Set(names.values()).size
    summary.push(counted(distinct, level))
    const colocated = copies.filter(ids =>
      new Set(ids.map(id => names.get(id) ?? id)).size <
      Math.min(ids.length, replicas, distinct)
    )
    if (colocated.length > 0) {
      warnings.push(
        `replicas of ${counted(colocated.length, 'placement group')} share a ${level} until ` +
          'they have finished moving'
      )
    }
    if (distinct === 1 && nodes.length > 1 && replicas > 1) {
      warnings.push(
        `all nodes have the same ${level}, so its failure would take down every replica`
      )
    }
    if (without.length > 0) {
      const which = without.length === 1 ? without[0]?.id : `each of ${without.length} nodes`
      warnings.push(
        `${which} has no ${level}, and is treated as the only node in a ${level} of its own`
      )
    }
  }
  return { summary: summary.join(', '), warnings }
}
