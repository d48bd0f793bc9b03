/**
 * What a run records about itself: a broken invariant, the trace of its events, and its coverage.
 *
 * Coverage counts the repair paths that a run took. A simulation that never loses a message proves
 * nothing about gap repair, so a long series of seeds fails if a listed path was never taken.
 */
import { decodeCbor } from '../../engine/base/cbor.js'
import type { Limits } from '../../engine/limits.js'
import { decodeWrites } from '../../engine/write/write.js'
import type { MillpondEvent } from '../../node/events.js'
import { decodePart } from '../../replication/transport/envelope.js'
import type { WriteBatch } from '../../replication/writes/write-protocol.js'
import type { SentMessage } from './world-network.js'

/** Each of these paths must be taken at least once within a few hundred seeds. */
export const REPAIR_PATHS = [
  'gap-repaired',
  'digest-repaired',
  'repair-failed',
  'repair waited',
  'bootstrap',
  'hand-over',
  'shard-damaged',
  'store-commit-failed',
  'store-recovered',
  'compacted',
  'write-resent',
  'write-failed',
  'consumer-reset',
  'consumer-restarted',
  'member-left silent',
  'member-left goodbye',
  'member-left replaced',
  'name-taken',
  'start-refused',
  'message-refused checksum',
  'clock-ahead',
  'parts',
  'old-copy',
  'bit-flip',
  'reconnected',
  'tombstones-collected',
  'operations-compacted',
  'incarnations-retired',
  'entries-taken-over',
  'era-closed',
  'shard-reset',
  'crash-at-ack',
  'crash-at-ack wiped',
  'gave-way',
  'successor in memory',
  'rolled',
  'suspended',
  'partial-heartbeat',
  'base-missing',
  'forged d',
  'forged hb',
  'forged ack',
  'forged ae',
  'forged q',
  'forged n'
] as const

export class Coverage {
  readonly counts = new Map<string, number>()

  /** How many deltas writer compactions have produced so far. */
  get takeovers (): number {
    return this.counts.get('entries-taken-over') ?? 0
  }

  hit (path: string, by = 1): void {
    this.counts.set(path, (this.counts.get(path) ?? 0) + by)
  }

  /** Counts an event of a node or client. */
  take (event: MillpondEvent): void {
    switch (event.type) {
      case 'group-phase':
        if (event.phase === 'dropped') this.hit('hand-over')
        return
      case 'member-left':
        this.hit(`member-left ${event.why}`)
        return
      case 'message-refused':
        this.hit(`message-refused ${event.reason.startsWith('shard') ? 'shard' : event.reason}`)
        return
      case 'update-refused':
        this.hit(`update-refused ${event.reason}`)
        return
      case 'connection':
        if (event.connected) this.hit('reconnected')
        return
      default:
        this.hit(event.type)
    }
  }

  add (other: Coverage): void {
    for (const [path, count] of other.counts) this.hit(path, count)
  }

  get missing (): string[] {
    return REPAIR_PATHS.filter(path => !this.counts.has(path))
  }

  toString (): string {
    return [...this.counts].sort(([a], [b]) => a < b ? -1 : 1).map(([path, count]) =>
      `${path} ${count}`
    ).join(', ')
  }
}

/** A broken invariant, which is what a simulation looks for. */
export class Violation extends Error {
  constructor (readonly invariant: string, readonly detail: string) {
    super(`${invariant}: ${detail}`)
    this.name = 'Violation'
  }
}

/** Formats an error with its stack, for reports. */
export function stackOf (error: unknown): string {
  return error instanceof Error ? error.stack ?? error.message : String(error)
}

/*
 * Keeps the last events of a run for the report, and a hash of all events. Two runs with equal
 * hashes are the same run.
 */

export class Trace {
  /** Events are formatted only on demand, because nearly all are overwritten before that. */
  readonly #ring: Array<readonly [atMs: number, label: string]> = []
  readonly #size: number
  readonly #print: ((line: string) => void) | undefined
  #count = 0
  #hash = 0x811c9dc5

  constructor (size: number, print?: (line: string) => void) {
    this.#size = size
    this.#print = print
  }

  add (atMs: number, label: string): void {
    let hash = this.#hash ^ Math.floor(atMs * 1000)
    for (let i = 0; i < label.length; i++) hash = Math.imul(hash ^ label.charCodeAt(i), 0x01000193)
    this.#hash = hash
    this.#ring[this.#count++ % this.#size] = [atMs, label]
    this.#print?.(lineOf(atMs, label))
  }

  get hash (): string {
    return (this.#hash >>> 0).toString(16).padStart(8, '0')
  }

  /** The last events, oldest first. */
  get last (): string[] {
    const oldest = this.#count % this.#size
    return [...this.#ring.slice(oldest), ...this.#ring.slice(0, oldest)]
      .map(([atMs, label]) => lineOf(atMs, label))
  }
}

function lineOf (atMs: number, label: string): string {
  return `${atMs.toFixed(2)} ${label}`
}

/*
 * Inspects sent messages to count two paths that no event reports: retried writes, and multi-part
 * messages.
 */

export class Resends {
  readonly #coverage: Coverage
  readonly #limits: Limits
  /** The node that each write was last sent to. */
  readonly #targets = new Map<string, string>()

  constructor (coverage: Coverage, limits: Limits) {
    this.#coverage = coverage
    this.#limits = limits
  }

  check ({ subject, bytes, from }: SentMessage): void {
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
