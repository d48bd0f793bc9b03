/**
 * The index that finds the entries of a wide record that a write can affect:
 *
 *   field --> the entries that hold its register: one that expires, and one that does not
 *   field --> field kind --> index key, such as a set element --> entries
 *
 * An entry loses names and field states without updating the index. Its slot is reclaimed when the
 * next entry is added there, so a record that is only overwritten never needs a new index.
 *
 * Invariants:
 * - The index has every live entry with a given name or field state, and may have others.
 * - An entry is indexed after it was merged with the others, so it can take over their slots.
 */
import type { FieldState } from '../fields/kinds.js'
import { kindOf, type Kind } from '../fields/lookup.js'
import { indexKeyOf } from './claim-places.js'
import type { Entry } from './entry.js'

/** Nearly every set element is in a single entry, and an array for each would double the index. */
type OneOrMany = Entry | Entry[]
type Parts = Map<unknown, OneOrMany>

interface PlainEntries {
  readonly registers: Map<string, Entry>
  clear?: Entry
}

const NO_KINDS: ReadonlyMap<Kind, Parts> = new Map()

export class WideRecordIndex {
  /** The live entries whose version was raised (write/late-writes.ts). */
  readonly raised = new Set<Entry>()
  readonly #permanent: PlainEntries = { registers: new Map() }
  readonly #expiring: PlainEntries = { registers: new Map() }
  readonly #fieldStates = new Map<string, Map<Kind, Parts>>()
  #fieldStateSlots = 0

  /** The number of references to entries, including stale ones. */
  get slots (): number {
    return this.#permanent.registers.size + this.#expiring.registers.size + this.#fieldStateSlots
  }

  /** Indexes an entry. @param fieldStates those of its states that are not indexed yet */
  note (entry: Entry, fieldStates: readonly FieldState[]): void {
    const plain = entry.isExpiring ? this.#expiring : this.#permanent
    if (entry.clears) plain.clear = entry
    if ((entry.extra?.late ?? 0) > 0) this.raised.add(entry)
    for (const name of entry.shape.names) plain.registers.set(name, entry)
    for (const fieldState of fieldStates) {
      const kind = kindOf(fieldState)
      const parts = childOf(childOf(this.#fieldStates, fieldState.field), kind)
      const part = indexKeyOf(fieldState)
      const known = toEntryArray(parts.get(part))
      if (known.at(-1) === entry) continue
      // A list of batches may have thousands, so it is pruned only when its length is a power of
      // two.
      const isDue = (known.length & (known.length - 1)) === 0
      this.#fieldStateSlots -= known.length
      const kept = isDue ? known.filter(other => hasPart(other, part)) : known
      this.#fieldStateSlots += kept.push(entry)
      parts.set(part, kept.length === 1 ? entry : kept)
    }
  }

  /** Adds the entries that clear, and those that set or unset the field. */
  findPlain (found: Entry[], field: string): void {
    addPlain(found, this.#permanent, field)
    addPlain(found, this.#expiring, field)
  }

  /**
   * Adds the entries that may have states of the given kinds for a field, or for one part of it.
   */
  findWithFieldStates (
    found: Entry[],
    field: string,
    matchesKind: (kind: Kind) => boolean,
    part?: unknown
  ): void {
    for (const [kind, parts] of this.#fieldStates.get(field) ?? NO_KINDS) {
      if (!matchesKind(kind)) continue
      if (part !== undefined) addLive(found, parts.get(part))
      else for (const oneOrMany of parts.values()) addLive(found, oneOrMany)
    }
  }

  /** Whether the field is known to have only states of this kind, and no register. */
  isOnly (field: string, kind: Kind): boolean {
    const kinds = this.#fieldStates.get(field)
    return kinds?.size === 1 && kinds.has(kind) &&
      this.#permanent.registers.get(field)?.shape.sets(field) !== true &&
      this.#expiring.registers.get(field)?.shape.sets(field) !== true
  }
}

function addPlain (found: Entry[], { clear, registers }: PlainEntries, field: string): void {
  if (clear?.live === true) found.push(clear)
  const entry = registers.get(field)
  if (entry?.live === true) found.push(entry)
}

function toEntryArray (oneOrMany: OneOrMany | undefined): Entry[] {
  return oneOrMany === undefined ? [] : Array.isArray(oneOrMany) ? oneOrMany : [oneOrMany]
}

function addLive (found: Entry[], oneOrMany: OneOrMany | undefined): void {
  for (const entry of toEntryArray(oneOrMany)) if (entry.live) found.push(entry)
}

/** It ignores the field name, so it may give a false positive. */
function hasPart ({ live, extra }: Entry, part: unknown): boolean {
  return live && extra?.fieldStates.some(fieldState => indexKeyOf(fieldState) === part) === true
}

function childOf<K, L, V> (parent: Map<K, Map<L, V>>, key: K): Map<L, V> {
  let child = parent.get(key)
  if (child === undefined) parent.set(key, child = new Map<L, V>())
  return child
}
