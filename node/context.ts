/**
 * What the parts of a node or client share: their context, the drawing of incarnation ids, and the
 * cleanup after a failed start.
 */
import { runAllStepsInOrder } from '../engine/async/concurrency.js'
import { settledWithin } from '../engine/async/timers.js'
import type { Ports, Timers } from '../engine/ports.js'
import { intervals } from '../engine/timing.js'
import type { ConsumerContext } from '../pubsub/context.js'
import type { ClusterContext } from '../replication/contexts.js'
import type { OnMillpondEvent } from './events.js'

export type WithNewClient = (
  cache: string,
  use: (context: ConsumerContext) => Promise<void>
) => Promise<void>

export interface NodeContext extends ClusterContext {
  readonly onEvent: OnMillpondEvent
  /** Like `ConsumerContext.withNewClient`, for any cache. */
  readonly withNewClient?: WithNewClient | undefined
}

/** Draws the id of an incarnation of a node, client or log: 32 random bits, and never 0. */
export function drawIncarnation (ports: Ports): number {
  return ports.random.uint32() || 1
}

/**
 * Runs the cleanup steps of a failed operation in order, and waits at most intervals.undoTimeoutMs
 * for each. Every step runs even if another fails: a store that does not close must not keep
 * timers, connections and other stores open. Errors are dropped, because the caller already has one
 * to report.
 */
export async function undoAll (
  steps: Iterable<() => Promise<void> | void>,
  timers: Timers
): Promise<void> {
  for (const step of steps) {
    await settledWithin(runAllStepsInOrder([step]), timers, intervals.undoTimeoutMs)
  }
}
