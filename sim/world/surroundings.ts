/** The world as its machines and workloads see it. */
import type { Limits } from '../../engine/limits.js'
import type { Cache } from '../../node/cache/cache.js'
import type { MillpondEvent } from '../../node/events.js'
import type { Inside } from '../../node/inside.js'
import type { HeldRecord } from '../checkers/replicas.js'
import type { Coverage } from '../run/coverage.js'
import type { Model, Op } from '../model.js'
import type { SimNetwork } from '../network/network.js'
import type { SimProcess } from './process.js'
import type { SimRandom } from '../random.js'
import type { Scheduler } from './scheduler.js'

/** A machine as a workload on it sees it. */
export interface WorkHost {
  readonly cluster: string
  readonly name: string
  readonly life: number
  readonly process: Pick<SimProcess, 'sleep' | 'enter'> | undefined
  /** Set while a node or client is open on it. */
  readonly cacheOf: ((name: string) => Cache) | undefined
  /** The parts of the node or client, for checkers. */
  readonly inside: Inside | undefined
}

/** A machine as others see it. */
export interface Host extends WorkHost {
  readonly process: SimProcess | undefined
  /** Of a node: since when it has run as one of a new cluster; -1 where it knew of an older one. */
  readonly anewSinceMs?: number
  /** Checks the machine after each step of its process. */
  afterRun(): void
}

/** The world as workloads see it: a simulated one, or a cluster of real processes (chaos/). */
export interface Workplace {
  /** The bounds that every node, client and checker of this world goes by. */
  readonly limits: Limits
  /** `nowMs` counts from START_MS (process.ts). */
  readonly scheduler: Pick<Scheduler, 'nowMs'>
  readonly model: Model
  readonly coverage: Pick<Coverage, 'hit'>
  /** The run winds up: no new work is begun. */
  readonly winding: boolean
  /** Ends the run: an invariant does not hold. */
  fail(invariant: string, detail: string): void
  /** A write was just acknowledged. */
  acknowledged(opId: number): void
  /** An operation on a field was just acknowledged, after so long. */
  operated?(tookMs: number): void
  /** A call, in words, has just ended with an error that callers may meet. */
  callFailed?(call: string, error: Error): void
  /**
   * After so long each node in contact has what others took: a message that is lost shows in the
   * next heartbeat.
   */
  readonly lagMs: number
  /** Whether some link is cut now. Default: none is. */
  readonly hasCuts?: boolean
  /** Whether no clock is wrong in this run. Default: unknown. */
  readonly clocksAreRight?: boolean
  /** The record at each node that can be looked into. */
  replicasOf(cluster: string, cache: string, key: string): readonly HeldRecord[]
  /**
   * Whether all that answer for the record began after it was acknowledged, with empty disks, while
   * everything that had it was down: to them it is a new cluster. Default: never.
   */
  isBegunAnew?(cluster: string, cache: string, op: Op): boolean
  /**
   * Whether the record is one of others, of whose writes the model has not heard. Default: never.
   */
  isForeign?(key: string): boolean
  /** The machines whose caches other workloads may use as well. */
  hostsOf(cluster: string): readonly WorkHost[]
}

export interface Surroundings extends Workplace {
  readonly scheduler: Scheduler
  readonly random: SimRandom
  readonly network: SimNetwork
  readonly coverage: Coverage
  /** How long a machine stands still at several points of its start. */
  startPausesMs(machine: string): readonly number[]
  /** The process of this machine made a step. */
  ran(host: Host): void
  wentUp(host: Host): void
  /** The machine lost its memory. */
  gone(host: Host): void
  reported(host: Host, event: MillpondEvent): void
  hostsOf(cluster: string): readonly Host[]
  isBegunAnew(cluster: string, cache: string, op: Op): boolean
}
