/**
 * The port through which work tells how long it took. A context has it only where a program has
 * asked for metrics. Without it no clock is read and nothing is made: each place of measuring
 * finds `undefined`, and goes on (SPEC H4).
 *
 *   invariants   a meter never throws, calls nothing of the program, and keeps no observation
 */

/** One kind of duration. */
export interface Meter {
  /** @returns the time for `end` and `until`, in milliseconds */
  begin(): number
  end(begunMs: number): void
  /** Ends when the work does, also where that fails. @returns the outcome of the work */
  until<T>(begunMs: number, work: Promise<T>): Promise<T>
  /** A duration that was measured elsewhere. One below 0 counts as 0: clocks differ. */
  add(tookMs: number): void
}

/** The meanings stand in node/observe/histograms.ts. */
export interface CacheMeters {
  readonly put: Meter
  readonly get: Meter
  readonly poll: Meter
  readonly flush: Meter
  readonly storeCommit: Meter
  readonly cursorCommit: Meter
  /** A delta of a peer was merged. @param stamp the greatest in it */
  replicated(stamp: number): void
  /** A consumer gives these to its program. */
  delivered(consumerGroup: string, changes: ReadonlyArray<{ readonly version: number }>): void
}

export interface Metering {
  /** The same object for each call with one name. */
  of(cache: string): CacheMeters
  /** For the answers of a node. @param request as it came off the wire: any value */
  answering(request: unknown): Meter
}
