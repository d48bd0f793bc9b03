/**
 * Bounds the bytes of writes that leave at a time. Heartbeats and the calls of others stand in line
 * behind them, and a node whose heartbeats come late is taken for gone. Writes that find no room
 * wait here, in their order. There is room again once a batch is answered, or has left sendRoomMs
 * after it was sent: its holder may wait for replicas.
 */
import type { Limits } from '../../engine/limits.js'
import type { OutgoingWrite } from './outgoing-write.js'

export class SendRoom {
  readonly #limits: Pick<Limits, 'maxWriteBytesAhead'>
  #bytes = 0
  #waiting: OutgoingWrite[] = []

  constructor (limits: Pick<Limits, 'maxWriteBytesAhead'>) {
    this.#limits = limits
  }

  /** Takes room for a write. @returns false when it waits instead */
  take (outgoing: OutgoingWrite): boolean {
    if (this.takeSpare(outgoing)) return true
    this.#waiting.push(outgoing)
    return false
  }

  /** As take, for bytes that do not wait here. */
  takeSpare ({ bytes }: Pick<OutgoingWrite, 'bytes'>): boolean {
    const isFull = this.#bytes > 0 && this.#bytes + bytes > this.#limits.maxWriteBytesAhead
    // Also behind one that waits: the writes to a record keep their order.
    if (isFull || this.#waiting.length > 0) return false
    this.#bytes += bytes
    return true
  }

  /**
   * These take no room any more.
   * @returns the writes that have waited, to be sent anew; none until an eighth of the room is
   *   free, so that they are not looked at for each batch
   */
  free (writes: ReadonlyArray<Pick<OutgoingWrite, 'bytes'>>): OutgoingWrite[] {
    for (const { bytes } of writes) this.#bytes -= bytes
    const isFull = this.#bytes > this.#limits.maxWriteBytesAhead * 7 / 8
    return isFull ? [] : this.#waiting.splice(0)
  }

  /** @returns all that wait */
  close (): OutgoingWrite[] {
    return this.#waiting.splice(0)
  }
}
