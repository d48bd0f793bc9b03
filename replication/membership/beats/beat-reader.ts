/**
 * Makes a whole heartbeat of each that arrives, whole or partial. The last one of each process
 * life is kept as the base of its next partial one (SPEC R35).
 *
 *   invariants   a heartbeat that is handed out is the one that its node described under that count
 *                a partial heartbeat is laid only over a base of its own name and life, whose count
 *                is not before its `since`
 *                at most limits.maxBeatBases bases are kept
 */
import * as v from '../../../engine/checks/schema.js'
import type { Limits } from '../../../engine/limits.js'
import { heartbeatSchema, type CacheState, type Heartbeat, type NodeLife } from '../heartbeat.js'
import { decodeBeat, type CompactBeat, type ToldCache, type ToldFields } from './compact-beat.js'

export type BeatReading =
  | { readonly is: 'read', readonly beat: Heartbeat }
  /** Partial, and its base is missing: it says no more than that this life is there. */
  | { readonly is: 'unread', readonly incarnation: number }
  /** Partial, and no later than one that was read. */
  | { readonly is: 'late' }
  | { readonly is: 'refused' }

interface BeatBase {
  readonly id: string
  readonly beat: Heartbeat
  readonly count: number
  readonly heardMs: number
}

type FieldSchemas = Readonly<Record<string, v.GenericSchema>>

export class BeatReader {
  readonly #limits: Limits
  readonly #schema: ReturnType<typeof heartbeatSchema>
  readonly #bases = new Map<string, BeatBase>()

  constructor (limits: Limits) {
    this.#limits = limits
    this.#schema = heartbeatSchema(limits)
  }

  /** @param value the content of a message on the subject of the node `id` */
  read (id: string, value: unknown, nowMs: number): BeatReading {
    const told = decodeBeat(value, this.#limits)
    if (told === undefined) return { is: 'refused' }
    if (told.since === 0) return this.#keep(id, this.#checked(withFieldNames(told)), nowMs)
    const base = this.#bases.get(keyOf(id, told))
    if (base !== undefined && told.count <= base.count) return { is: 'late' }
    if (base === undefined || !this.fits(told, base.count)) {
      return { is: 'unread', incarnation: told.incarnation }
    }
    return this.#keep(id, this.#laidOver(base.beat, told), nowMs)
  }

  /** Whether a partial heartbeat tells all that changed after the heartbeat of this count. */
  fits ({ since }: CompactBeat, baseCount: number): boolean {
    return since <= baseCount
  }

  /** Forgets the bases that were heard before `beforeMs`, except those of members. */
  forget (beforeMs: number, members: ReadonlyMap<string, NodeLife>): void {
    for (const [key, { id, beat, heardMs }] of this.#bases) {
      const isMember = members.get(id)?.incarnation === beat.incarnation
      if (heardMs < beforeMs && !isMember) this.#bases.delete(key)
    }
  }

  #checked (value: unknown): Heartbeat | undefined {
    const parsed = v.safeParse(this.#schema, value)
    return parsed.success ? parsed.output : undefined
  }

  #keep (id: string, beat: Heartbeat | undefined, heardMs: number): BeatReading {
    if (beat === undefined) return { is: 'refused' }
    const { count } = beat
    const key = keyOf(id, beat)
    const known = this.#bases.get(key)
    if (known === undefined ? this.#bases.size < this.#limits.maxBeatBases : known.count < count) {
      this.#bases.set(key, { id, beat, count, heardMs })
    }
    return { is: 'read', beat }
  }

  /** Only the values that are told are checked: those of the base have been. */
  #laidOver (base: Heartbeat, told: CompactBeat): Heartbeat | undefined {
    const { entries } = this.#schema
    const { count, wallMs, timeMs } = told
    const caches = { ...base.caches }
    for (const cache of told.caches) {
      const before = Object.hasOwn(caches, cache.name) ? caches[cache.name] : undefined
      const state = before && cacheOver(before, cache, entries.caches.value.entries)
      if (state === undefined) return undefined
      caches[cache.name] = state
    }
    const fields = checkedFields({ ...told.fields, wallMs, timeMs }, entries)
    return fields && { ...base, ...fields, count, caches }
  }
}

function keyOf (id: string, { incarnation }: Pick<NodeLife, 'incarnation'>): string {
  return `${id} ${incarnation}`
}

/** A whole heartbeat under the names of its fields, for the schema to check. */
function withFieldNames (
  { fields, caches, incarnation, count, wallMs, timeMs }: CompactBeat
): unknown {
  const states = caches.map(cache => [cache.name, { ...cache.fields, held: cache.groups }] as const)
  return { ...fields, incarnation, count, wallMs, timeMs, caches: Object.fromEntries(states) }
}

function checkedFields (fields: ToldFields, schemas: FieldSchemas): ToldFields | undefined {
  const checked: Record<string, unknown> = {}
  for (const [name, value] of Object.entries(fields)) {
    const parsed = v.safeParse(schemas[name] as v.GenericSchema, value)
    if (!parsed.success) return undefined
    checked[name] = parsed.output
  }
  return checked
}

/** @returns undefined unless the groups that are told are groups of the base, in their order */
function cacheOver (
  base: CacheState,
  { fields, groups }: ToldCache,
  schemas: FieldSchemas
): CacheState | undefined {
  let next = 0
  const held = base.held.map((before): CacheState['held'][number] => {
    const told = groups[next]
    if (told?.[0] !== before[0]) return before
    next++
    const [group, sequence, root = before[2], cursorRoot = before[3], phase] = told
    return [group, sequence, root, cursorRoot, phase]
  })
  const checked = checkedFields(fields, schemas)
  return checked === undefined || next < groups.length ? undefined : { ...base, ...checked, held }
}
