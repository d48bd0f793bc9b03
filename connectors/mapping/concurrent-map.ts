/**
 * A ConcurrentMap processes many items at once, and emits their results in the configured order
 * (SPEC P4). Items that must stay in order share a queue, and a result leaves once those before it
 * in its queue have left.
 *
 * At most `capacity` items are open, which means in progress or finished and waiting in a queue.
 */
import { asError } from '../../engine/base/thrown.js'
import { ClosedError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import { requireSync } from '../../node/guards/checks.js'
import { assertCounts, assertFunctions, assertOneOf } from '../common/options.js'
import { Stage } from '../common/stage.js'

export interface OrderOptions<In> {
  /**
   * The order of the results. `'input'` (default) keeps the order of all items. `'any'` emits each
   * result when it is ready. `'key'` keeps the order of items with the same `orderKey`.
   */
  readonly order?: 'input' | 'any' | 'key'
  /** The key for `order: 'key'`. Default: the key that the item looks up, if it has one. */
  readonly orderKey?: (item: In) => string | number | undefined
  /** The most items in progress at once, from 1 up. Default: 1,024. */
  readonly capacity?: number
  /**
   * Called for an item whose attempts have all failed. Its result replaces the item's, and
   * undefined drops the item. If it throws or is not set, or the cache is closed, the stream fails.
   * It is called for outages too, so rethrow an error that is `retryable`.
   */
  readonly onFailed?: (error: Error & { readonly code?: string }, item: In) => unknown
}

export const ORDER_OPTIONS = ['order', 'orderKey', 'capacity', 'onFailed'] as const

interface OpenItem {
  done?: { readonly result: unknown }
  next?: OpenItem
}

export abstract class ConcurrentMap<In, Out> extends Stage<In, Out> {
  protected readonly tally = { mapped: 0, failed: 0, inFlight: 0 }
  readonly #queues = new Map<unknown, { first: OpenItem, last: OpenItem }>()
  readonly #capacity: number
  readonly #queueKeyOf: (item: In) => unknown
  readonly #onFailed: OrderOptions<In>['onFailed']

  /** @throws TypeError, ConfigError */
  constructor ({ order = 'input', orderKey, capacity, onFailed }: OrderOptions<In>) {
    super()
    assertOneOf('order', order, ['input', 'any', 'key'])
    assertCounts({ capacity })
    assertFunctions({ orderKey, onFailed })
    if ((orderKey !== undefined) !== (order === 'key')) {
      throw new TypeError("orderKey and order: 'key' must be set together")
    }
    this.#capacity = capacity ?? limits.maxOpenItems
    this.#onFailed = onFailed
    this.#queueKeyOf = orderKey ?? (order === 'any' ? () => ({}) : () => null)
  }

  protected abstract resultOf (item: In): Promise<Out | undefined>

  protected get open (): number {
    return this.tally.inFlight
  }

  protected get hasCapacity (): boolean {
    return this.open < this.#capacity
  }

  protected takeItem (item: In): void {
    const [name, open] = [requireSync('orderKey', this.#queueKeyOf(item)), {} as OpenItem]
    const queue = this.#queues.get(name)
    if (queue === undefined) this.#queues.set(name, { first: open, last: open })
    else queue.last = queue.last.next = open
    this.tally.inFlight++
    this.#outcomeOf(item)
      .then(result => {
        open.done = { result }
        this.#emitReady(name)
      })
      .catch((error: unknown) => this.destroy(asError(error)))
  }

  async #outcomeOf (item: In): Promise<unknown> {
    try {
      const result = await this.resultOf(item)
      this.tally.mapped++
      return result
    } catch (error) {
      if (this.destroyed) return undefined
      this.tally.failed++
      if (this.#onFailed === undefined || error instanceof ClosedError) throw error
      return await this.#onFailed(asError(error), item)
    }
  }

  #emitReady (name: unknown): void {
    const queue = this.#queues.get(name)
    while (queue?.first.done !== undefined) {
      // A push may synchronously add the next item to this queue, so update the queue only
      // afterwards.
      this.give(queue.first.done.result as Out)
      this.tally.inFlight--
      if (queue.first.next === undefined) {
        this.#queues.delete(name)
        break
      }
      queue.first = queue.first.next
    }
    this.proceed()
  }
}
