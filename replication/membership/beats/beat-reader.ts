/**
 * Rebuilds a full heartbeat from each full or partial one that arrives. The last heartbeat of each
 * incarnation is kept as the base for its next partial one (SPEC R35).
 *
 * Invariants:
 * - A returned heartbeat equals the one that its node had under that count.
 * - A partial heartbeat is applied only to a base with the same name and incarnation, and with a
 *   count of at least its `since`.
 * - At most limits.maxBeatBases bases are kept.
 */
import * as v from '../../../engine/checks/schema.js'
import type { Limits } from '../../../engine/limits.js'
import { heartbeatSchema, type CacheState, type Heartbeat, type NodeIncarnation } from '../heartbeat.js'
import { decodeHeartbeat, type CompactHeartbeat, type CompactCache, type CompactFields } from './compact-beat.js'

export type HeartbeatReading =
  | { readonly is: 'read', readonly beat: Heartbeat }
  /** A partial heartbeat whose base is missing. It shows only that this incarnation is alive. */
  | { readonly is: 'unread', readonly incarnation: number }
  /** A partial heartbeat that is not newer than its base. */
  | { readonly is: 'late' }
  | { readonly is: 'refused' }

interface HeartbeatBase {
  readonly id: string
  readonly beat: Heartbeat
  readonly count: number
  readonly heardMs: number
}

type FieldSchemas = Readonly<Record<string, v.GenericSchema>>

export class HeartbeatReader {
  readonly #limits: Limits
  readonly #schema: ReturnType<typeof heartbeatSchema>
  readonly #bases = new Map<string, HeartbeatBase>()

  constructor (limits: Limits) {
    this.#limits = limits
    this.#schema = heartbeatSchema(limits)
  }

  /** @param value the content of a message on the subject of the node `id` */
  read (id: string, value: unknown, nowMs: number): HeartbeatReading {
    const compact = decodeHeartbeat(value, this.#limits)
    if (compact === undefined) return { is: 'refused' }
    if (compact.since === 0) return this.#keep(id, this.#checked(withFieldNames(compact)), nowMs)
    const base = this.#bases.get(keyOf(id, compact))
    if (base !== undefined && compact.count <= base.count) return { is: 'late' }
    if (base === undefined || !this.fits(compact, base.count)) {
      return { is: 'unread', incarnation: compact.incarnation }
    }
    return this.#keep(id, this.#applyPartial(base.beat, compact), nowMs)
  }

  /** Whether a partial heartbeat includes all changes after the heartbeat with this count. */
  fits ({ since }: CompactHeartbeat, baseCount: number): boolean {
    return since <= baseCount
  }

  /** Forgets the bases that arrived before `beforeMs`, except those of members. */
  forget (beforeMs: number, members: ReadonlyMap<string, NodeIncarnation>): void {
    for (const [key, { id, beat, heardMs }] of this.#bases) {
      const isMember = members.get(id)?.incarnation === beat.incarnation
      if (heardMs < beforeMs && !isMember) this.#bases.delete(key)
    }
  }

  #checked (value: unknown): Heartbeat | undefined {
    const parsed = v.safeParse(this.#schema, value)
    return parsed.success ? parsed.output : undefined
  }

  #keep (id: string, beat: Heartbeat | undefined, heardMs: number): HeartbeatReading {
    if (beat === undefined) return { is: 'refused' }
    const { count } = beat
    const key = keyOf(id, beat)
    const known = this.#bases.get(key)
    if (known === undefined ? this.#bases.size < this.#limits.maxBeatBases : known.count < count) {
      this.#bases.set(key, { id, beat, count, heardMs })
    }
    return { is: 'read', beat }
  }

  /** Applies a partial heartbeat. Only its own values are validated, since the base already was. */
  #applyPartial (base: Heartbeat, compact: CompactHeartbeat): Heartbeat | undefined {
    const { entries } = this.#schema
    const { count, wallMs, timeMs } = compact
    const caches = { ...base.caches }
    for (const cache of compact.caches) {
      const before = Object.hasOwn(caches, cache.name) ? caches[cache.name] : undefined
      const state = before && applyToCache(before, cache, entries.caches.value.entries)
      if (state === undefined) return undefined
      caches[cache.name] = state
    }
    const fields = checkedFields({ ...compact.fields, wallMs, timeMs }, entries)
    return fields && { ...base, ...fields, count, caches }
  }
}

function keyOf (id: string, { incarnation }: Pick<NodeIncarnation, 'incarnation'>): string {
  return `${id} ${incarnation}`
}

/** Converts a full heartbeat to an object with named fields, which the schema can validate. */
function withFieldNames (
  { fields, caches, incarnation, count, wallMs, timeMs }: CompactHeartbeat
): unknown {
  const states = caches.map(cache => [cache.name, { ...cache.fields, held: cache.groups }] as const)
  return { ...fields, incarnation, count, wallMs, timeMs, caches: Object.fromEntries(states) }
}

function checkedFields (fields: CompactFields, schemas: FieldSchemas): CompactFields | undefined {
  const checked: Record<string, unknown> = {}
  for (const [name, value] of Object.entries(fields)) {
    const parsed = v.safeParse(schemas[name] as v.GenericSchema, value)
    if (!parsed.success) return undefined
    checked[name] = parsed.output
  }
  return checked
}

/** @returns undefined unless the changed groups all exist in the base, in the same order */
function applyToCache (
  base: CacheState,
  { fields, groups }: CompactCache,
  schemas: FieldSchemas
): CacheState | undefined {
  let next = 0
  const held = base.held.map((before): CacheState['held'][number] => {
    const compact = groups[next]
    if (compact?.[0] !== before[0]) return before
    next++
    const [group, sequence, root = before[2], cursorRoot = before[3], phase] = compact
    return [group, sequence, root, cursorRoot, phase]
  })
  const checked = checkedFields(fields, schemas)
  return checked === undefined || next < groups.length ? undefined : { ...base, ...checked, held }
}
