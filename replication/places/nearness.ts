/**
 * The distance between two processes, by their configured zones and hosts (SPEC R41).
 *
 *   same host < same zone < far < heartbeat is late
 *
 * A process with neither zone nor host is far from all others, so distance has no effect on it.
 *
 * Invariant: distance only orders replicas that are equally eligible for a request. It never adds
 * or removes a candidate.
 */
import { lateHeartbeatMs, type Pace } from '../../engine/timing.js'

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
export function hostOf ({ id, zone, host }: Locality & { readonly id: string }): string {
  return host === undefined ? `node ${id}` : `host ${JSON.stringify([zone, host])}`
}
