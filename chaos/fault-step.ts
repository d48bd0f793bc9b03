/** The record of faults: single steps, and the span of each fault. Judges and reports go by it. */

/**
 * The meaning of something that is done to a cluster. `cut`: nodes that clients hear are out of
 * touch until the next step. `mend`: from here on nothing keeps the cluster from being whole.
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
  /** When a node told of it first, in its log. */
  toldMs: number | undefined
  /** The node and its event: on a busy machine that may be of another trouble. */
  toldAs?: string
  /** The last step that mended something; the end, where there is none. */
  mendMs: number | undefined
  /** The last join, where the fault ends with a start: its recovery has begun there. */
  joinedMs?: number
}
