/**
 * Finds the entries of a large record (crowds.ts) that a write has to do with:
 *
 *   field --> the entries that have its register: one that expires, and one that does not
 *   field --> kind of claim --> place, such as an element (claim-places.ts) --> entries
 *
 * An entry loses names and claims without telling the index. Its slot is given up when the next
 * entry is noted there. So a record that is only overwritten never needs a new index.
 *
 *   invariants   the index has every live entry with such a name or claim, and may have others
 *                an entry is noted once it has met the others, so it can take over their slots
 */
import type { Claim } from '../fields/kinds.js'
import { kindOf, type Kind } from '../fields/lookup.js'
import { placeOf } from './claim-places.js'
import type { Entry } from './entry.js'

/** Nearly every element of a set is in one entry: an array for each would double the index. */
type Some = Entry | Entry[]
type Parts = Map<unknown, Some>

interface PlainEntries {
  readonly registers: Map<string, Entry>
  clear?: Entry
}

const NO_KINDS: ReadonlyMap<Kind, Parts> = new Map()

export class CrowdIndex {
  /** The live entries whose version was raised (write/late-writes.ts). */
  readonly raised = new Set<Entry>()
  readonly #permanent: PlainEntries = { registers: new Map() }
  readonly #expiring: PlainEntries = { registers: new Map() }
  readonly #claims = new Map<string, Map<Kind, Parts>>()
  #claimSlots = 0

  /** How often it refers to an entry, those that have lost their reason included. */
  get slots (): number {
    return this.#permanent.registers.size + this.#expiring.registers.size + this.#claimSlots
  }

  /** @param claims those of the entry that are not noted yet */
  note (entry: Entry, claims: readonly Claim[]): void {
    const plain = entry.isExpiring ? this.#expiring : this.#permanent
    if (entry.clears) plain.clear = entry
    if ((entry.extra?.late ?? 0) > 0) this.raised.add(entry)
    for (const name of entry.shape.names) plain.registers.set(name, entry)
    for (const claim of claims) {
      const kind = kindOf(claim)
      const parts = childOf(childOf(this.#claims, claim.field), kind)
      const part = placeOf(claim)
      const known = listOf(parts.get(part))
      if (known.at(-1) === entry) continue
      // There may be thousands, as of batches: they are looked at only at powers of two.
      const isDue = (known.length & (known.length - 1)) === 0
      this.#claimSlots -= known.length
      const kept = isDue ? known.filter(other => hasPart(other, part)) : known
      this.#claimSlots += kept.push(entry)
      parts.set(part, kept.length === 1 ? entry : kept)
    }
  }

  /** Adds the entries that clear, and those that set or unset the field. */
  findPlain (found: Entry[], field: string): void {
    addPlain(found, this.#permanent, field)
    addPlain(found, this.#expiring, field)
  }

  /** Adds the entries that may have claims of such kinds about a field, or about a part of it. */
  findClaiming (
    found: Entry[],
    field: string,
    isMeant: (kind: Kind) => boolean,
    part?: unknown
  ): void {
    for (const [kind, parts] of this.#claims.get(field) ?? NO_KINDS) {
      if (!isMeant(kind)) continue
      if (part !== undefined) addLive(found, parts.get(part))
      else for (const some of parts.values()) addLive(found, some)
    }
  }

  /** Whether claims of this kind are all that there is about the field, as far as is known. */
  isOnly (field: string, kind: Kind): boolean {
    const kinds = this.#claims.get(field)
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

function listOf (some: Some | undefined): Entry[] {
  return some === undefined ? [] : Array.isArray(some) ? some : [some]
}

function addLive (found: Entry[], some: Some | undefined): void {
  for (const entry of listOf(some)) if (entry.live) found.push(entry)
}

/** It may say so for a claim about another field. */
function hasPart ({ live, extra }: Entry, part: unknown): boolean {
  return live && extra?.claims.some(claim => placeOf(claim) === part) === true
}

function childOf<K, L, V> (parent: Map<K, Map<L, V>>, key: K): Map<L, V> {
  let child = parent.get(key)
  if (child === undefined) parent.set(key, child = new Map<L, V>())
  return child
}
