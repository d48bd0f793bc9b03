/**
 * Whether a node or client can do its work, and whether it is ready (SPEC H2).
 *
 * There is no liveness value, because a process that answers is alive. Every problem that is
 * reported here ends by itself or by a change elsewhere, so a restart would only lose what the
 * process holds.
 */
import { describe } from '../../engine/checks/plain.js'
import type { MetricsSnapshot } from './gauges.js'

export interface Health {
  /**
   * The same as `/healthz`. False while the process is starting, has no connection, is refused a
   * subscription that it needs, or has a damaged store that no replica can repair, and after it has
   * closed. On a client it is also false while a consumer has no node to read from. Investigate if
   * it is false, but do not restart the process for it.
   */
  readonly isHealthy: boolean
  /**
   * The same as `/readyz`. True if the process is healthy and, for a node, has all its data, can
   * write its stores and is not closing. Do not stop another node until it is true.
   */
  readonly isReady: boolean
  /** Why it is not ready, in one line; undefined while it is ready. */
  readonly reason: string | undefined
}

/** All that health and metrics know of a node or client. */
export interface Vitals {
  readonly isClosed: () => boolean
  readonly isConnected: () => boolean
  /** Describes any other problem that makes it unhealthy. */
  readonly problem: () => string | undefined
  /** Describes why it is not ready although it is healthy. */
  readonly waitsFor: () => string | undefined
  /** The values for one scrape. */
  readonly shown: () => MetricsSnapshot | Promise<MetricsSnapshot>
}

/** By node or client. A WeakMap keeps the vitals out of the public API. */
export const vitalsOf = new WeakMap<object, Vitals>()

/**
 * Returns the current health of a node or client, for a program that serves its own health checks.
 * It sends no message, reads no records and needs no metrics.
 * @param opened the result of `openNode` or `connect`, or undefined until that has resolved
 * @throws TypeError for any other value
 */
export function health (opened: { close(): Promise<void> } | undefined): Health {
  const vitals = opened && vitalsOf.get(opened)
  if (opened === undefined || vitals !== undefined) return healthBy(vitals)
  throw new TypeError(`health takes a node, a client or undefined, got ${describe(opened)}`)
}

export function healthBy (vitals: Vitals | undefined): Health {
  const problem = problemOf(vitals)
  const reason = problem ?? vitals?.waitsFor()
  return { isHealthy: problem === undefined, isReady: reason === undefined, reason }
}

function problemOf (vitals: Vitals | undefined): string | undefined {
  if (vitals === undefined) return 'starting'
  if (vitals.isClosed()) return 'closed'
  return vitals.isConnected() ? vitals.problem() : 'not connected to NATS'
}
