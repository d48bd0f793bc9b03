/**
 * The interfaces through which machines, workloads and checkers see the world. Workloads use only
 * WorkloadEnvironment and WorkHost, so they also run against real processes.
 */
import type { Limits } from '../../engine/limits.js'
import type { Cache } from '../../node/cache/cache.js'
import type { MillpondEvent } from '../../node/events.js'
import type { Inside } from '../../node/wiring.js'
import type { HeldRecord } from './inspection.js'
import type { Coverage } from './findings.js'
import type { Model, Op } from './oracle-registers.js'
import type { SimNetwork } from './world-network.js'
import type { SimProcess, Scheduler } from './world-time.js'
import type { SimRandom } from './random.js'

/** A machine as a workload on it sees it. */
export interface WorkHost {
  readonly cluster: string
  readonly name: string
  readonly starts: number
  readonly process: Pick<SimProcess, 'sleep' | 'enter'> | undefined
  /** Set while a node or client is open on it. */
  readonly cacheOf: ((name: string) => Cache) | undefined
  /** The internals of the node or client, for checkers. */
  readonly inside: Inside | undefined
}

/** A machine as others see it. */
export interface Host extends WorkHost {
  readonly process: SimProcess | undefined
  /** Since when this node is part of a new, empty cluster, or -1 if it has data of an older one. */
  readonly newClusterSinceMs?: number
  /** Checks the machine after each step of its process. */
  afterRun(): void
}

/** The world as workloads see it: a simulated one, or a cluster of real processes (chaos/). */
export interface WorkloadEnvironment {
  /** The limits that every node, client and checker of this world uses. */
  readonly limits: Limits
  /** `nowMs` counts from START_MS (world-time.ts). */
  readonly scheduler: Pick<Scheduler, 'nowMs'>
  readonly model: Model
  readonly coverage: Pick<Coverage, 'hit'>
  /** Whether the run is winding down, so that no new work may start. */
  readonly winding: boolean
  /** Ends the run because an invariant is broken. */
  fail(invariant: string, detail: string): void
  /** Called when a write is acknowledged. */
  acknowledged(opId: number): void
  /** Called when an operation on a typed field is acknowledged, with its latency. */
  operated?(tookMs: number): void
  /** Called when a call fails with an error that callers must expect. `call` describes it. */
  callFailed?(call: string, error: Error): void
  /**
   * Within this time, each connected node has the writes that others took, because the next
   * heartbeat reveals a lost message.
   */
  readonly lagMs: number
  /** Whether some link is cut now. Default: none is. */
  readonly hasCuts?: boolean
  /** Whether no clock is wrong in this run. Default: unknown. */
  readonly clocksAreRight?: boolean
  /** The record on each node that can be inspected. */
  replicasOf(cluster: string, cache: string, key: string): readonly HeldRecord[]
  /**
   * Whether every node that answers for the record started after the write was acknowledged, with
   * empty disks, while all nodes that had it were down. Those nodes form a new cluster. An old node
   * belongs to it if it has lost records to damage, and could repair them only from there
   * (docs/failures.md). Default: never.
   */
  mayHaveStartedEmpty?(cluster: string, cache: string, op: Op): boolean
  /**
   * Whether the record belongs to another writer, whose writes the model does not know. Default:
   * never.
   */
  isForeign?(key: string): boolean
  /** The machines whose caches other workloads may use as well. */
  hostsOf(cluster: string): readonly WorkHost[]
}

export interface Environment extends WorkloadEnvironment {
  readonly scheduler: Scheduler
  readonly random: SimRandom
  readonly network: SimNetwork
  readonly coverage: Coverage
  /** The durations of the pauses during the start of a machine. */
  startPausesMs(machine: string): readonly number[]
  /** Called when the process of a machine runs a step. */
  ran(host: Host): void
  wentUp(host: Host): void
  /** Called when a machine has lost its memory. */
  gone(host: Host): void
  reported(host: Host, event: MillpondEvent): void
  hostsOf(cluster: string): readonly Host[]
  mayHaveStartedEmpty(cluster: string, cache: string, op: Op): boolean
}
