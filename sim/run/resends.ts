/**
 * Inspects sent messages to count two paths that no event reports: retried writes, and multi-part
 * messages.
 */
import { decodeCbor } from '../../engine/bytes/cbor.js'
import type { Limits } from '../../engine/limits.js'
import { decodeWrites } from '../../engine/write/write-bytes.js'
import { decodePart } from '../../replication/messages/envelope.js'
import type { WriteBatch } from '../../replication/writes/write-protocol.js'
import type { Coverage } from './coverage.js'
import type { SentMessage } from '../network/network.js'

export class Resends {
  readonly #coverage: Coverage
  readonly #limits: Limits
  /** The node that each write was last sent to. */
  readonly #targets = new Map<string, string>()

  constructor (coverage: Coverage, limits: Limits) {
    this.#coverage = coverage
    this.#limits = limits
  }

  look ({ subject, bytes, from }: SentMessage): void {
    // Bytes 14 and 15 of an envelope hold the number of parts.
    if (bytes.length > 16 && (bytes[14] !== 0 || bytes[15] !== 1)) this.#coverage.hit('parts')
    const [, , kind, to = ''] = subject.split('.')
    if (kind !== 'w') return
    const { content, parts } = decodePart(bytes, subject, this.#limits)
    if (parts > 1) return
    const { writer, writes } = decodeCbor(content) as WriteBatch
    if (writes === undefined) return
    for (const { key, version, stamp } of decodeWrites(writes, writer, this.#limits)) {
      const id = `${from} ${key} ${version} ${stamp}`
      const before = this.#targets.get(id)
      if (before !== undefined) {
        this.#coverage.hit(before === to ? 'write-resent' : 'write-resent elsewhere')
      }
      this.#targets.set(id, to)
    }
  }
}
