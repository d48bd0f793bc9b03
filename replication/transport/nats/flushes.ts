/**
 * Bounds the send buffer. The NATS client buffers without a limit if the server does not read.
 *
 * A completed flush proves that everything published before it has arrived, so only the bytes
 * published since then can still be buffered. Every flush settles, with its reply or with the loss
 * of the connection.
 */
import { asError } from '../../../engine/base/thrown.js'

/**
 * A flush is due after this many bytes: often enough to notice a stuck server early, and rarely
 * enough to cost nothing.
 */
const FLUSH_EVERY_BYTES = 1024 * 1024

export class FlushTracker {
  #publishedBytes = 0
  #confirmedBytes = 0
  #flushStartedAtBytes = 0
  readonly #pending = new Set<(error?: Error) => void>()
  readonly #maxBytes: number
  readonly #flushEveryBytes: number
  readonly #flush: () => Promise<void>

  /**
   * @param flush resolves when the server has answered; need not settle when the connection is lost
   */
  constructor (maxBytes: number, flush: () => Promise<void>) {
    this.#maxBytes = maxBytes
    this.#flushEveryBytes = Math.min(FLUSH_EVERY_BYTES, maxBytes / 4)
    this.#flush = flush
  }

  get full (): boolean {
    return this.#publishedBytes - this.#confirmedBytes >= this.#maxBytes
  }

  /** Counts published bytes, and starts a background flush once enough have accumulated. */
  add (bytes: number): void {
    this.#publishedBytes += bytes
    // A flush fails only if the connection is lost, which the connection listeners report.
    if (this.#publishedBytes - this.#flushStartedAtBytes >= this.#flushEveryBytes) this.start().catch(() => undefined)
  }

  start (): Promise<void> {
    const mark = this.#publishedBytes
    this.#flushStartedAtBytes = mark
    return new Promise((resolve, reject) => {
      const settle = (error?: Error): void => {
        if (!this.#pending.delete(settle)) return
        if (error !== undefined) return reject(error)
        this.#confirmedBytes = Math.max(this.#confirmedBytes, mark)
        resolve()
      }
      this.#pending.add(settle)
      this.#flush().then(
        () => settle(),
        (error: unknown) => settle(asError(error))
      )
    })
  }

  /** Call this when the connection is lost. Its buffers are lost with it. */
  lost (error: Error): void {
    this.#flushStartedAtBytes = this.#publishedBytes
    this.#confirmedBytes = this.#publishedBytes
    for (const settle of [...this.#pending]) settle(error)
  }
}
