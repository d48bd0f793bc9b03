/**
 * Transforms that map, sample, throttle or batch items (SPEC P6). Marks keep their position in the
 * stream.
 */
import { describe } from '../../engine/checks/arguments.js'
import { assertFunction, assertFunctions, knownOptions } from '../../engine/checks/options.js'
import { ConfigError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import type { Timer, Timers } from '../../engine/ports.js'
import type { SlicerPorts } from '../../engine/time-slices.js'
import { intervals, leastRatePerSecond } from '../../engine/timing.js'
import { requireSync } from '../../node/guards/checks.js'
import { systemPorts } from '../../node/system.js'
import { RateLimit } from '../../pubsub/pacing.js'
import { isInSample } from '../../pubsub/protocol/filter.js'
import { assertCounts, Stage, type StreamCallback } from '../common.js'

/** Applies a synchronous function to each item. Returning undefined drops the item. */
export class MapItems<In, Out> extends Stage<In, Out> {
  readonly counts = { passed: 0, dropped: 0 }
  protected readonly open = 0
  protected readonly hasCapacity = true

  /** @throws TypeError */
  constructor (private readonly fn: (item: In) => Out | undefined) {
    super()
    assertFunction('the argument of MapItems', fn)
  }

  protected takeItem (item: In): void {
    const result = requireSync('MapItems', this.fn(item)) ?? undefined
    this.counts[result === undefined ? 'dropped' : 'passed']++
    this.give(result)
  }
}

/**
 * Passes only the items of a fraction of all keys. It selects the same keys in every process, and
 * the same as `filter.sample`.
 */
export class SampleByKey<T> extends MapItems<T, T> {
  /**
   * @param share the fraction, above 0 and up to 1
   * @throws TypeError, ConfigError
   */
  constructor (share: number, keyOf = (item: T): string => (item as { key: string }).key) {
    if (typeof share !== 'number' || !(share > 0 && share <= 1)) {
      throw new ConfigError(`the share must be above 0 and at most 1, got ${describe(share)}`)
    }
    assertFunctions({ keyOf })
    super(item => {
      const key = requireSync('SampleByKey', keyOf(item))
      if (typeof key === 'string') return isInSample(key, share) ? item : undefined
      throw new TypeError(`SampleByKey needs a string as the key of an item, got ${describe(key)}`)
    })
  }
}

/**
 * A rate in items per second that several Throttles share in turn. To share a rate between
 * processes, use `groupRatePerSecond` of their Sources.
 */
export class SharedRate {
  readonly #limit: RateLimit
  /** At most one for each throttle, in order of arrival. */
  readonly #waiting = new Set<() => void>()
  #timer: Timer | undefined

  /**
   * @param perSecond from 0.001 up
   * @throws ConfigError
   */
  constructor (perSecond: number, private readonly ports: SlicerPorts = systemPorts) {
    const least = leastRatePerSecond()
    if (typeof perSecond !== 'number' || !(perSecond >= least)) {
      throw new ConfigError(`a rate must be a number from ${least} up, got ${describe(perSecond)}`)
    }
    this.#limit = new RateLimit(ports.clock, perSecond)
  }

  /**
   * Calls `go` when one more item may pass.
   * @returns a function that cancels the wait
   */
  whenAllowed (go: () => void): () => void {
    this.#waiting.add(go)
    if (this.#timer === undefined) this.#wait(0)
    return () => {
      if (!this.#waiting.delete(go) || this.#waiting.size > 0) return
      this.#timer?.cancel()
      this.#timer = undefined
    }
  }

  #wait (forMs: number): void {
    const timer: Timer = this.#timer = this.ports.timers.after(forMs, () => {
      let left = Math.min(this.#limit.allowed, limits.maxOpenItems)
      for (const go of this.#waiting) {
        if (left-- <= 0) break
        this.#waiting.delete(go)
        this.#limit.take(1)
        go()
      }
      if (this.#timer !== timer) return
      this.#timer = undefined
      if (this.#waiting.size > 0) this.#wait(this.#limit.waitMs)
    })
  }
}

/** Limits a stream to a rate by backpressure. It drops nothing. */
export class Throttle<T> extends Stage<T, T> {
  readonly counts = { passed: 0, waiting: 0 }
  readonly #rate: SharedRate
  #withdraw: (() => void) | undefined

  /**
   * @param rate a shared rate, or the items per second of this throttle alone
   * @throws ConfigError
   */
  constructor (rate: SharedRate | number) {
    super()
    this.#rate = rate instanceof SharedRate ? rate : new SharedRate(rate)
  }

  protected get open (): number {
    return this.counts.waiting
  }

  protected get hasCapacity (): boolean {
    return this.open === 0
  }

  protected takeItem (item: T): void {
    this.counts.waiting++
    this.#withdraw = this.#rate.whenAllowed(() => {
      this.give(item)
      this.counts.waiting--
      this.counts.passed++
      this.proceed()
    })
  }

  override _destroy (error: Error | null, destroyed: StreamCallback): void {
    this.#withdraw?.()
    destroyed(error)
  }
}

export interface MicroBatchOptions<T> {
  /** The most items in a batch. Default: 1,024. */
  readonly maxItems?: number
  /** The most bytes in a batch. A single larger item forms its own batch. Default: no limit. */
  readonly maxBytes?: number
  /** The longest wait after the first item of a batch, in milliseconds. Default: 1,000. */
  readonly maxWaitMs?: number
  /** Default: the bytes of the item as JSON. */
  readonly bytesOf?: (item: T) => number
}

/** Groups items into non-empty arrays. A mark ends the current array, and follows it. */
export class MicroBatches<T> extends Stage<T, T[]> {
  readonly counts = { batches: 0, passed: 0, waiting: 0 }
  protected readonly hasCapacity = true
  readonly #options: Required<MicroBatchOptions<T>>
  #items: T[] = []
  #bytes = 0
  #timer: Timer | undefined

  /** @throws TypeError, ConfigError */
  constructor (
    options: MicroBatchOptions<T> = {},
    private readonly timers: Timers = systemPorts.timers
  ) {
    super()
    const {
      maxItems = limits.maxOpenItems,
      maxBytes,
      maxWaitMs = intervals.markEveryMs,
      bytesOf = (item: T) => maxBytes === undefined ? 0 : Buffer.byteLength(JSON.stringify(item))
    } = knownOptions(options, ['maxItems', 'maxBytes', 'maxWaitMs', 'bytesOf'], 'MicroBatches')
    assertCounts({ maxItems, maxBytes, maxWaitMs })
    assertFunctions({ bytesOf })
    this.#options = { maxItems, maxBytes: maxBytes ?? Infinity, maxWaitMs, bytesOf }
  }

  protected get open (): number {
    return this.counts.waiting
  }

  protected takeItem (item: T): void {
    const { maxItems, maxBytes, maxWaitMs, bytesOf } = this.#options
    const bytes = requireSync('bytesOf', bytesOf(item))
    if (!(bytes >= 0)) throw new TypeError(`bytesOf must return a number, got ${describe(bytes)}`)
    if (this.#bytes + bytes > maxBytes) this.flushPending()
    this.#bytes += bytes
    this.counts.waiting++
    if (this.#items.push(item) >= maxItems || this.#bytes >= maxBytes) return this.flushPending()
    this.#timer ??= this.timers.after(maxWaitMs, () => this.flushPending())
  }

  protected override flushPending (): void {
    const items = this.#items
    if (items.length === 0) return
    this.#timer?.cancel()
    this.#timer = undefined
    this.#items = []
    this.#bytes = 0
    this.counts.batches++
    this.counts.passed += items.length
    const { length } = items
    this.give(items)
    this.counts.waiting -= length
  }

  override _destroy (error: Error | null, destroyed: StreamCallback): void {
    this.#timer?.cancel()
    destroyed(error)
  }
}
