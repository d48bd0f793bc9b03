/**
 * The port through which operations report their durations. A context has it only if the
 * application has asked for metrics. Otherwise each measuring site finds `undefined`, reads no
 * clock and allocates nothing (SPEC H4).
 *
 * A meter never throws, never calls application code, and retains no individual observation.
 */

/** One kind of duration. */
export interface Meter {
  /** @returns the start time to pass to `end` or `until`, in milliseconds */
  begin(): number
  end(begunMs: number): void
  /** Measures until the work settles, even if it fails. @returns the outcome of the work */
  until<T>(begunMs: number, work: Promise<T>): Promise<T>
  /** Records a duration measured elsewhere. A negative one, due to clock skew, counts as 0. */
  add(tookMs: number): void
}

/** node/observe/metric-definitions.ts describes what each meter measures. */
export interface CacheMeters {
  readonly put: Meter
  readonly get: Meter
  readonly poll: Meter
  readonly flush: Meter
  readonly storeCommit: Meter
  readonly cursorCommit: Meter
  /** Reports that a peer's delta was merged. @param stamp the latest write time in it */
  replicated(stamp: number): void
  /** Reports changes that a consumer hands to the application. */
  delivered(consumerGroup: string, changes: ReadonlyArray<{ readonly version: number }>): void
}

export interface Metering {
  /** Returns the same object for the same cache name. */
  of(cache: string): CacheMeters
  /** The meter for answering a request. @param request as received, not yet validated */
  answering(request: unknown): Meter
}
