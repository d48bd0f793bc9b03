/** A message of the NATS client as the Transport hands it on. */
import type { IncomingMessage } from '../transport.js'

/** The subjects before a message that came alone. */
const SPARE_BYTES = 256

/** As much of the client's message as is read here. */
interface Delivered {
  readonly subject: string
  readonly reply?: string
  readonly data: Uint8Array
  readonly headers?: {
    readonly code: number,
    has(name: string): boolean,
    get(name: string): string
  }
}

export function incoming ({ subject, reply, data, headers: head }: Delivered): IncomingMessage {
  if (data.length === 0 && head?.code === 503) {
    return { subject, bytes: new Uint8Array(0), noResponders: true }
  }
  // The client uses no buffer twice. But a view that is kept would keep all that came with it.
  const { buffer, byteOffset, length } = data
  const bytes = buffer.byteLength <= length * 2 + SPARE_BYTES
    ? new Uint8Array(buffer, byteOffset, length)
    : new Uint8Array(data)
  const message = reply ? { subject, bytes, replyTo: reply } : { subject, bytes }
  return head?.has('traceparent') ? { ...message, traceparent: head.get('traceparent') } : message
}
