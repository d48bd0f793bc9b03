/**
 * Cuts one direction of a NATS connection into the operations of its protocol. Every byte belongs
 * to exactly one frame, so the frames add up to what the socket carried.
 *
 *   PUB  subject [reply] bytes                  MSG  subject sid [reply] bytes
 *   HPUB subject [reply] headerBytes bytes      HMSG subject sid [reply] headerBytes bytes
 *
 * These four are followed by their bytes and CRLF. All other operations are one line.
 */

export interface NatsFrame {
  /** As on the socket: the line, and the payload with its CRLF. */
  readonly bytes: Buffer
  /** Absent in an operation that is no message, such as PING or SUB. */
  readonly subject?: string
  readonly replyTo?: string | undefined
  /** Without headers. */
  readonly payload?: Buffer
}

const CRLF = '\r\n'
/** The words of each line that has no reply subject. */
const WORDS: { readonly [operation: string]: number } = { PUB: 3, HPUB: 4, MSG: 4, HMSG: 5 }

export class NatsFrames {
  #chunks: Buffer[] = []
  #bytes = 0
  /** A large payload is put together once, not with each of its chunks. */
  #neededBytes = 0

  /** @returns the frames that these bytes complete */
  add (chunk: Buffer): NatsFrame[] {
    this.#chunks.push(chunk)
    this.#bytes += chunk.length
    if (this.#bytes < this.#neededBytes) return []
    let rest = this.#chunks.length === 1 ? chunk : Buffer.concat(this.#chunks)
    const frames: NatsFrame[] = []
    let next = firstOf(rest)
    for (; typeof next !== 'number'; next = firstOf(rest)) {
      frames.push(next)
      rest = rest.subarray(next.bytes.length)
    }
    this.#neededBytes = next
    this.#chunks = rest.length === 0 ? [] : [rest]
    this.#bytes = rest.length
    return frames
  }
}

/** @returns the first frame, or how many bytes it takes at least */
function firstOf (bytes: Buffer): NatsFrame | number {
  const lineEnd = bytes.indexOf(CRLF)
  if (lineEnd < 0) return bytes.length + 1
  const from = lineEnd + CRLF.length
  const words = bytes.toString('latin1', 0, lineEnd).trim().split(/\s+/)
  const [operation = '', subject = ''] = words
  const fewest = WORDS[operation]
  if (fewest === undefined) return { bytes: bytes.subarray(0, from) }
  const to = from + Number(words.at(-1))
  if (bytes.length < to + CRLF.length) return to + CRLF.length
  const hasHeaders = operation.startsWith('H')
  return {
    bytes: bytes.subarray(0, to + CRLF.length),
    subject,
    replyTo: words.length > fewest ? words.at(hasHeaders ? -3 : -2) : undefined,
    payload: bytes.subarray(from + (hasHeaders ? Number(words.at(-2)) : 0), to)
  }
}
