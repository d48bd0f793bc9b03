/**
 * The record of injected faults, which the oracle and the reports use: single steps, and the time
 * span of each fault.
 */

/**
 * The effect of one step of a fault. After `cut`, nodes that clients can reach are partitioned
 * until the next step. After `mend`, nothing keeps the cluster from recovering.
 */
export type FaultStep = 'harm' | 'cut' | 'mend'

/** Something that was done to the cluster. */
export interface NotedFault {
  readonly what: string
  readonly atMs: number
  readonly step: FaultStep
}

/** From the beginning of a fault to its end. */
export interface FaultSpan {
  readonly kind: string
  readonly fromMs: number
  toMs: number | undefined
  /** When a node first logged an alert during the fault. */
  toldMs: number | undefined
  /** The event and node of that alert. On a busy machine it may have another cause. */
  toldAs?: string
  /** The time of the last repairing step, or the end of the fault if there was none. */
  repairMs: number | undefined
  /**
   * The time of the last join, if the fault ends by starting a node. Recovery counts from there.
   */
  joinedMs?: number
}
