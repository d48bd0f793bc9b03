/**
 * A Transform whose outputs come later than its inputs. Node pushes a Transform back only for what
 * it gives out within `_transform`, so this one keeps the account itself.
 *
 *   invariants   it takes no item while it has no room, or its reader is behind
 *                a mark leaves behind all earlier items, and before all later ones (SPEC P1)
 */
import { Transform } from 'node:stream'
import { asError } from '../../engine/base/thrown.js'
import { Mark } from './mark.js'

export type StreamCallback = (error?: Error | null) => void

export function callBackAfter (work: Promise<unknown> | undefined, callback: StreamCallback): void {
  Promise.resolve(work).then(() => callback(), (error: unknown) => callback(asError(error)))
}

export abstract class Stage<In, Out> extends Transform {
  /** The callback of the item that was taken last, until the stream may go on. */
  #held: StreamCallback | undefined
  /** A mark or the end, which waits until no item is open. */
  #behindAll: (() => void) | undefined
  #isReaderBehind = false

  constructor () {
    super({ objectMode: true })
  }

  /** Items that were taken, and have not left. Call `goOn` when they have become fewer. */
  protected abstract get open (): number
  protected abstract get hasRoom (): boolean
  protected abstract takeItem (item: In): void
  /** No more items come until the open ones have left. */
  protected hurry (): void {}

  override _write (item: In | Mark, _: unknown, goOn: StreamCallback): void {
    this.#held = goOn
    if (item instanceof Mark) return this.#afterAll(() => this.give(item))
    try {
      this.takeItem(item)
    } catch (error) {
      this.destroy(asError(error))
    }
    this.goOn()
  }

  override _read (): void {
    this.#isReaderBehind = false
    this.goOn()
  }

  override _flush (end: StreamCallback): void {
    this.#afterAll(end)
  }

  #afterAll (then: () => void): void {
    this.#behindAll = then
    this.hurry()
    this.goOn()
  }

  /** Undefined is left out, and so is null, which would end the stream. */
  protected give (item: Out | Mark | undefined | null): void {
    if (item === undefined || item === null || this.destroyed) return
    // A push may read, and `_read` is not called again before the next one.
    this.#isReaderBehind = true
    if (this.push(item)) this.#isReaderBehind = false
  }

  protected goOn (): void {
    if (this.destroyed) return
    const then = this.#behindAll
    if (then !== undefined) {
      if (this.open > 0) return
      this.#behindAll = undefined
      then()
    }
    const held = this.#held
    if (held === undefined || this.#isReaderBehind || !this.hasRoom) return
    this.#held = undefined
    held()
  }
}
