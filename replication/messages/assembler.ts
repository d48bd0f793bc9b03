/**
 * Reassembles messages from their parts. Incomplete messages are bounded in number and in bytes,
 * and the oldest one is dropped first.
 */
import type { Limits } from '../../engine/limits.js'
import type { Part } from './envelope.js'

interface PartialMessage {
  readonly parts: Array<Uint8Array | undefined>
  missing: number
  bytes: number
}

export class Assembler {
  readonly #unfinished = new Map<string, PartialMessage>()
  readonly #limits: Limits
  #bytes = 0

  constructor (limits: Limits) {
    this.#limits = limits
  }

  /** The number of incomplete messages. */
  get unfinished (): number {
    return this.#unfinished.size
  }

  /**
   * Adds one part.
   * @param name identifies the message, together with the id in its parts
   * @returns the whole content, or null while parts are missing
   */
  add (name: string, { id, part, parts, content }: Part): Uint8Array | null {
    if (parts === 1) return content
    const message = this.#message(`${name} ${id}`, parts)
    if (message.parts[part] !== undefined) return null
    message.parts[part] = content
    message.bytes += content.length
    this.#bytes += content.length
    if (--message.missing > 0) {
      this.#freeCapacity()
      return null
    }
    this.#forget(`${name} ${id}`)
    const whole = Buffer.concat(message.parts as Uint8Array[])
    // Return a plain Uint8Array, or byte values in the content would be decoded as Buffers.
    return new Uint8Array(whole.buffer, whole.byteOffset, whole.length)
  }

  /** Drops the incomplete messages with this name. */
  forget (name: string): void {
    for (const each of this.#unfinished.keys()) {
      if (each.startsWith(`${name} `)) this.#forget(each)
    }
  }

  clear (): void {
    this.#unfinished.clear()
    this.#bytes = 0
  }

  #message (name: string, parts: number): PartialMessage {
    const known = this.#unfinished.get(name)
    if (known?.parts.length === parts) return known
    this.#forget(name)
    const message = {
      parts: new Array<Uint8Array | undefined>(parts).fill(undefined),
      missing: parts,
      bytes: 0
    }
    this.#unfinished.set(name, message)
    return message
  }

  #freeCapacity (): void {
    const { maxPartialMessages, maxPartialBytes } = this.#limits
    for (const oldest of this.#unfinished.keys()) {
      if (this.#unfinished.size <= maxPartialMessages && this.#bytes <= maxPartialBytes) return
      this.#forget(oldest)
    }
  }

  #forget (name: string): void {
    this.#bytes -= this.#unfinished.get(name)?.bytes ?? 0
    this.#unfinished.delete(name)
  }
}
