/**
 * Whether a node or client can do its work, and whether it is ready (SPEC H2).
 *
 * There is no figure for liveness: a process that answers is alive. All that is told here ends by
 * itself or by a change elsewhere, so a restart of this process would only lose what it holds.
 */
import { describe } from '../../engine/checks/plain.js'
import type { Shown } from './gauges.js'

export interface Health {
  /**
   * False while it starts, while it has no connection, while NATS refuses a subscription that it
   * needs, while a store has damage that no replica can repair, and once it has closed.
   * On a client also while a consumer has no node to read from. A
   * reason to look, not to restart. As `/healthz`.
   */
  readonly isHealthy: boolean
  /**
   * It is healthy, and a node has all that it should hold, can write its stores and is not
   * closing. No other node is to be stopped before. As `/readyz`.
   */
  readonly isReady: boolean
  /** Why it is not ready, in one line; undefined while it is ready. */
  readonly reason: string | undefined
}

/** All that health and metrics know of a node or client. */
export interface Vitals {
  readonly isClosed: () => boolean
  readonly isConnected: () => boolean
  /** Anything else that keeps it from its work, in words. */
  readonly problem: () => string | undefined
  /** Anything that keeps it from being ready while it does its work, in words. */
  readonly waitsFor: () => string | undefined
  /** The figures of one scrape. */
  readonly shown: () => Shown | Promise<Shown>
}

/** By node or client. They stand here so that no user sees them. */
export const vitalsOf = new WeakMap<object, Vitals>()

/**
 * The health of a node or client now, for a program that serves its own checks. It costs no
 * message and no walk through records, and needs no metrics.
 * @param opened what openNode or connect gave; undefined while they have not resolved
 * @throws TypeError on anything else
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
