/**
 * Builds partial heartbeats, by tracking in which heartbeat each value last changed (SPEC R35).
 *
 * A partial heartbeat includes everything that changed after the heartbeat `since`, even a value
 * that has changed back. So it applies to that heartbeat and to every later one, full or partial.
 *
 * Invariants:
 * - `since` was sent at least spanMs ago. So a receiver that cannot apply a partial heartbeat has
 *   received nothing from this node for that long.
 * - No field, cache or placement group was added or removed after `since`.
 * - Only the values of the last heartbeat are tracked.
 */
import { encodeCbor } from '../../../engine/bytes/cbor.js'
import { bufferOf } from '../../../engine/bytes/byte-reader.js'
import type { CacheState, Heartbeat } from '../heartbeat.js'
import { CACHE_FIELDS, NODE_FIELDS, type CompactHeartbeat, type CompactFields } from './compact-beat.js'
import type { CompactGroup } from './held-bytes.js'

/**
 * Tracks a sequence of values: the last state of each, and the count of the heartbeat that changed
 * it.
 */
class ChangeTracker {
  readonly #values: unknown[] = []
  readonly #counts: number[] = []
  #at = 0

  /** Starts the next heartbeat. Its values must be passed in the same order as before. */
  rewind (): void {
    this.#at = 0
  }

  /** @returns the count of the heartbeat in which the next value of the sequence last changed */
  next (value: unknown, count: number): number {
    const at = this.#at++
    const now = typeof value === 'object' ? bufferOf(encodeCbor(value)).toString('latin1') : value
    if (at === this.#values.length || this.#values[at] !== now) {
      this.#values[at] = now
      this.#counts[at] = count
    }
    return this.#counts[at] as number
  }
}

interface SentHeartbeat {
  readonly count: number
  readonly atMs: number
}

export class HeartbeatWriter {
  #changes = new ChangeTracker()
  /** The names of all fields, caches and placement groups of the last heartbeat. */
  #layout = ''
  /** The first heartbeat with that layout. */
  #layoutCount = 0
  /** The latest heartbeat that is known to be spanMs old; 0 while none is. */
  #since = 0
  /** This becomes `#since` once it is old enough. So a change is repeated for one to two spans. */
  #nextSince: SentHeartbeat | undefined

  /**
   * Call this for every heartbeat of the node, full or partial.
   * @param nowMs on the monotonic clock
   */
  write (heartbeat: Heartbeat, isFull: boolean, nowMs: number, spanMs: number): CompactHeartbeat {
    const { incarnation, count, wallMs, timeMs } = heartbeat
    this.#noteLayout(heartbeat)
    if (this.#nextSince === undefined || nowMs - this.#nextSince.atMs >= spanMs) {
      this.#since = this.#nextSince?.count ?? 0
      this.#nextSince = { count, atMs: nowMs }
    }
    const since = isFull || this.#since < this.#layoutCount ? 0 : this.#since
    this.#changes.rewind()
    const isIncluded = (value: unknown): boolean => this.#changes.next(value, count) > since
    const fields = includedFields(heartbeat, NODE_FIELDS, isIncluded)
    const caches = Object.entries(heartbeat.caches).map(([name, state]) => ({
      name,
      fields: includedFields(state, CACHE_FIELDS, isIncluded),
      groups: includedGroups(state, isIncluded)
    })).filter(included => included.groups.length > 0 || Object.keys(included.fields).length > 0)
    return { incarnation, count, since, wallMs, timeMs, fields, caches }
  }

  #noteLayout (heartbeat: Heartbeat): void {
    const layout = JSON.stringify([
      fieldsOf(heartbeat, NODE_FIELDS),
      Object.entries(heartbeat.caches).map((
        [name, state]
      ) => [name, fieldsOf(state, CACHE_FIELDS), state.held.map(([group]) => group)])
    ])
    if (layout === this.#layout) return
    this.#layout = layout
    this.#layoutCount = heartbeat.count
    this.#changes = new ChangeTracker()
  }
}

type IsIncluded = (value: unknown) => boolean

function fieldsOf (state: CompactFields, numbers: object): string[] {
  return Object.keys(numbers).filter(name => state[name] !== undefined)
}

function includedFields (state: CompactFields, numbers: object, isIncluded: IsIncluded): CompactFields {
  return Object.fromEntries(
    fieldsOf(state, numbers).filter(name => isIncluded(state[name])).map(name => [name, state[name]])
  )
}

function includedGroups ({ held }: CacheState, isIncluded: IsIncluded): CompactGroup[] {
  const groups: CompactGroup[] = []
  for (const [group, sequence, root, cursorRoot, phase] of held) {
    // Do not short-circuit: each value has a fixed position in the tracked sequence.
    const included = [root, cursorRoot, sequence, phase].map(isIncluded)
    if (!included.includes(true)) continue
    groups.push([group, sequence, included[0] ? root : undefined, included[1] ? cursorRoot : undefined,
      phase])
  }
  return groups
}
