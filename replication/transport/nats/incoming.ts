/** Converts a message of the NATS client to an IncomingMessage. */
import type { IncomingMessage } from '../transport.js'

/** Allowance for the protocol line in a buffer that holds just one message. */
const SPARE_BYTES = 256

/** The fields of the client's message that are read here. */
interface ClientMessage {
  readonly subject: string
  readonly reply?: string
  readonly data: Uint8Array
  readonly headers?: {
    readonly code: number,
    has(name: string): boolean,
    get(name: string): string
  }
}

export function toIncomingMessage ({ subject, reply, data, headers: head }: ClientMessage): IncomingMessage {
  if (data.length === 0 && head?.code === 503) {
    return { subject, bytes: new Uint8Array(0), noResponders: true }
  }
  // The client never reuses a buffer, so a view is safe. But a retained view would pin the whole
  // buffer, so a small part of a large buffer is copied.
  const { buffer, byteOffset, length } = data
  const bytes = buffer.byteLength <= length * 2 + SPARE_BYTES
    ? new Uint8Array(buffer, byteOffset, length)
    : new Uint8Array(data)
  const message = reply ? { subject, bytes, replyTo: reply } : { subject, bytes }
  return head?.has('traceparent') ? { ...message, traceparent: head.get('traceparent') } : message
}
