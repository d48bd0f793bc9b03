/**
 * Notes with which heartbeat each value of a node last changed, and so finds what a partial
 * heartbeat has to tell (SPEC R35).
 *
 * A partial heartbeat tells everything that changed after the heartbeat `since`, also a value that
 * has changed back. So it fits over that heartbeat and over every later one, whole or not.
 *
 *   invariants   `since` was sent at least spanMs ago: a listener that cannot use a partial
 *                heartbeat has heard nothing of this node for so long
 *                no field, cache or placement group came or went after `since`
 *                one note is kept for each value of the last heartbeat, and no other
 */
import { encodeCbor } from '../../../engine/bytes/cbor.js'
import { bufferOf } from '../../../engine/bytes/byte-reader.js'
import type { CacheState, Heartbeat } from '../heartbeat.js'
import { CACHE_FIELDS, NODE_FIELDS, type CompactBeat, type ToldFields } from './compact-beat.js'
import type { ToldGroup } from './held-bytes.js'

/** Of a row of values: each as it was last, and the count of the heartbeat that changed it. */
class Changes {
  readonly #values: unknown[] = []
  readonly #counts: number[] = []
  #at = 0

  /** The values are given in the same order for each heartbeat. */
  rewind (): void {
    this.#at = 0
  }

  /** @returns the count of the heartbeat with which the next value of the row last changed */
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

interface SentBeat {
  readonly count: number
  readonly atMs: number
}

export class BeatWriter {
  #changes = new Changes()
  /** The names of all fields, caches and placement groups of the last heartbeat. */
  #layout = ''
  /** The first heartbeat with that layout. */
  #layoutCount = 0
  /** The latest heartbeat that is known to be spanMs old; 0 while none is. */
  #since = 0
  /** It takes that place once it is old enough. So a change is told for one to two spans. */
  #nextSince: SentBeat | undefined

  /**
   * Every heartbeat of the node passes here.
   * @param nowMs on the monotonic clock
   */
  write (beat: Heartbeat, isWhole: boolean, nowMs: number, spanMs: number): CompactBeat {
    const { incarnation, count, wallMs, timeMs } = beat
    this.#noteLayout(beat)
    if (this.#nextSince === undefined || nowMs - this.#nextSince.atMs >= spanMs) {
      this.#since = this.#nextSince?.count ?? 0
      this.#nextSince = { count, atMs: nowMs }
    }
    const since = isWhole || this.#since < this.#layoutCount ? 0 : this.#since
    this.#changes.rewind()
    const isTold = (value: unknown): boolean => this.#changes.next(value, count) > since
    const fields = toldFields(beat, NODE_FIELDS, isTold)
    const caches = Object.entries(beat.caches).map(([name, state]) => ({
      name,
      fields: toldFields(state, CACHE_FIELDS, isTold),
      groups: toldGroups(state, isTold)
    })).filter(told => told.groups.length > 0 || Object.keys(told.fields).length > 0)
    return { incarnation, count, since, wallMs, timeMs, fields, caches }
  }

  #noteLayout (beat: Heartbeat): void {
    const layout = JSON.stringify([
      fieldsOf(beat, NODE_FIELDS),
      Object.entries(beat.caches).map((
        [name, state]
      ) => [name, fieldsOf(state, CACHE_FIELDS), state.held.map(([group]) => group)])
    ])
    if (layout === this.#layout) return
    this.#layout = layout
    this.#layoutCount = beat.count
    this.#changes = new Changes()
  }
}

type IsTold = (value: unknown) => boolean

function fieldsOf (state: ToldFields, numbers: object): string[] {
  return Object.keys(numbers).filter(name => state[name] !== undefined)
}

function toldFields (state: ToldFields, numbers: object, isTold: IsTold): ToldFields {
  return Object.fromEntries(
    fieldsOf(state, numbers).filter(name => isTold(state[name])).map(name => [name, state[name]])
  )
}

function toldGroups ({ held }: CacheState, isTold: IsTold): ToldGroup[] {
  const groups: ToldGroup[] = []
  for (const [group, sequence, root, cursorRoot, phase] of held) {
    // No short cut: each value has its place in the row.
    const told = [root, cursorRoot, sequence, phase].map(isTold)
    if (!told.includes(true)) continue
    groups.push([group, sequence, told[0] ? root : undefined, told[1] ? cursorRoot : undefined,
      phase])
  }
  return groups
}
