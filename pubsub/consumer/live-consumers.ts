/**
 * The running consumers of one node or client, for its status. Consumers of other processes are
 * never listed (SPEC C7), so only this program determines the length of the list.
 */
import type { ConsumerStatus } from '../requests/status-protocol.js'

export interface LiveConsumer {
  status(): ConsumerStatus
}

export class LiveConsumers {
  readonly #running = new Set<LiveConsumer>()

  get size (): number {
    return this.#running.size
  }

  add (consumer: LiveConsumer): void {
    this.#running.add(consumer)
  }

  remove (consumer: LiveConsumer): void {
    this.#running.delete(consumer)
  }

  /** Lists at most `most` consumers, in the order in which they started. */
  status (most = Infinity): ConsumerStatus[] {
    const listed: ConsumerStatus[] = []
    for (const consumer of this.#running) {
      if (listed.length >= most) break
      listed.push(consumer.status())
    }
    return listed
  }
}
