/**
 * A Stage is a Transform that emits its outputs asynchronously. Node.js applies backpressure to a
 * Transform only for what it pushes inside `_transform`, so a Stage handles backpressure itself.
 *
 * Invariants:
 * - It accepts no item while it is at capacity or its reader is behind.
 * - A mark leaves after all earlier items, and before all later ones (SPEC P1).
 */
import { Transform } from 'node:stream'
import { asError } from '../../engine/base/thrown.js'
import { Mark } from './mark.js'

export type StreamCallback = (error?: Error | null) => void

export function callBackAfter (work: Promise<unknown> | undefined, callback: StreamCallback): void {
  Promise.resolve(work).then(() => callback(), (error: unknown) => callback(asError(error)))
}

export abstract class Stage<In, Out> extends Transform {
  /** The write callback of the last item, held back until the stream may continue. */
  #pendingCallback: StreamCallback | undefined
  /** Emits a mark or ends the stream, once no item is open. */
  #onDrained: (() => void) | undefined
  #isReaderBehind = false

  constructor () {
    super({ objectMode: true })
  }

  /** The number of items that were accepted and have not left. Call `proceed` when it decreases. */
  protected abstract get open (): number
  protected abstract get hasCapacity (): boolean
  protected abstract takeItem (item: In): void
  /** Called when no more items will come until the open ones have left. */
  protected flushPending (): void {}

  override _write (item: In | Mark, _: unknown, proceed: StreamCallback): void {
    this.#pendingCallback = proceed
    if (item instanceof Mark) return this.#afterAll(() => this.give(item))
    try {
      this.takeItem(item)
    } catch (error) {
      this.destroy(asError(error))
    }
    this.proceed()
  }

  override _read (): void {
    this.#isReaderBehind = false
    this.proceed()
  }

  override _flush (end: StreamCallback): void {
    this.#afterAll(end)
  }

  #afterAll (then: () => void): void {
    this.#onDrained = then
    this.flushPending()
    this.proceed()
  }

  /** Emits an item. It skips undefined, and also null, which would end the stream. */
  protected give (item: Out | Mark | undefined | null): void {
    if (item === undefined || item === null || this.destroyed) return
    // Set the flag first: `push` may call `_read` synchronously, and no further `_read` comes
    // before the next push.
    this.#isReaderBehind = true
    if (this.push(item)) this.#isReaderBehind = false
  }

  protected proceed (): void {
    if (this.destroyed) return
    const then = this.#onDrained
    if (then !== undefined) {
      if (this.open > 0) return
      this.#onDrained = undefined
      then()
    }
    const pendingCallback = this.#pendingCallback
    if (pendingCallback === undefined || this.#isReaderBehind || !this.hasCapacity) return
    this.#pendingCallback = undefined
    pendingCallback()
  }
}
