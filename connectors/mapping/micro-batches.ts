import { describe } from '../../engine/checks/plain.js'
import { limits } from '../../engine/limits.js'
import type { Timer, Timers } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import { requireSync } from '../../node/guards/checks.js'
import { systemPorts } from '../../node/system-ports.js'
import { assertCounts, assertFunctions, knownOptions } from '../common/options.js'
import { Stage, type StreamCallback } from '../common/stage.js'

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
