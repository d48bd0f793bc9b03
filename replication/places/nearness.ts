/**
 * How near two processes are to each other, by the zone and host that each was given (SPEC R41).
 *
 *   same host < same zone < far < late
 *
 * A process that was given neither is far from all others, so nearness changes nothing for it.
 *
 *   invariants   nearness only orders holders that are equally fit for a question. It adds no
 *                holder to those that may be asked, and takes none away
 */
import { lateBeatMs, type Pace } from '../../engine/timing.js'

/** Where a process runs. */
export interface Whereabouts {
  readonly zone?: string | undefined
  /** Hosts of one name in two zones are two hosts. */
  readonly host?: string | undefined
}

export const DISTANCE = { sameHost: 0, sameZone: 1, far: 2, late: 3 } as const

export function isPlaced ({ zone, host }: Whereabouts): boolean {
  return zone !== undefined || host !== undefined
}

/** A process that names only its host is on the host of that name, whatever the zone. */
export function distanceBetween (a: Whereabouts, b: Whereabouts): number {
  const haveZones = a.zone !== undefined && b.zone !== undefined
  if (haveZones && a.zone !== b.zone) return DISTANCE.far
  if (a.host !== undefined && a.host === b.host) return DISTANCE.sameHost
  return haveZones ? DISTANCE.sameZone : DISTANCE.far
}

/** A node in view. */
export interface HeardNode extends Whereabouts {
  /** By goneByMs, as each `nowMs` here. */
  readonly lastHeardMs: number
}

/** From when on the heartbeat of a node is late, unless another one comes. */
export function lateFromMs ({ lastHeardMs }: HeardNode, pace: Pace): number {
  return lastHeardMs + lateBeatMs(pace)
}

/**
 * A dead node stays in view for the failure timeout. All questions of its zone would wait for it
 * meanwhile, so a node whose heartbeat is late comes last.
 */
export function distanceTo (node: HeardNode, from: Whereabouts, pace: Pace, nowMs: number): number {
  if (!isPlaced(from)) return DISTANCE.far
  return nowMs >= lateFromMs(node, pace) ? DISTANCE.late : distanceBetween(from, node)
}

/** The zone by which replicas are spread. A host or node without a zone is a zone of its own. */
export function zoneOf (node: Whereabouts & { readonly id: string }): string {
  return node.zone === undefined ? hostOf(node) : `zone ${node.zone}`
}

/** The host by which replicas are spread: it lies in one zone. A node without one has its own. */
export function hostOf ({ id, zone, host }: Whereabouts & { readonly id: string }): string {
  return host === undefined ? `node ${id}` : `host ${JSON.stringify([zone, host])}`
}
