/**
 * The wire form of a heartbeat. It numbers the fields instead of naming them, and may include only
 * what changed after an earlier heartbeat (SPEC R35). It is one CBOR array:
 *
 *   [incarnation, count, since, wallMs, timeMs, fields, caches]
 *
 *   since    it includes all changes after the heartbeat with this count. 0 means that it is full
 *   fields   [number, value] for each included field
 *   caches   [name, fields, placement groups (see encodeHeld)] for each cache with a change
 *
 * A partial heartbeat only changes values. Adding or removing a field, cache or placement group
 * takes a full one.
 */
import * as v from '../../../engine/checks/schema.js'
import type { Limits } from '../../../engine/limits.js'
import type { CacheState, Heartbeat } from '../heartbeat.js'
import { decodeHeld, encodeHeld, type CompactGroup } from './held-bytes.js'

type InEveryHeartbeat = 'incarnation' | 'count' | 'wallMs' | 'timeMs'

/** A reader ignores a field whose number it does not know. */
export const NODE_FIELDS = {
  beganMs: 0,
  began: 1,
  leaving: 2,
  hears: 3,
  zone: 4,
  host: 5,
  weight: 6,
  timing: 7,
  shelved: 8
} as const satisfies Record<Exclude<keyof Heartbeat, InEveryHeartbeat | 'caches'>, number>

export const CACHE_FIELDS = {
  shards: 0,
  groups: 1,
  replicas: 2,
  store: 3,
  isStored: 4,
  keepsFetched: 5,
  aliveMs: 6,
  broughtWithout: 7,
  revision: 8,
  history: 9,
  mayMerge: 10,
  isStoreFailing: 11,
  stats: 12
} as const satisfies Record<Exclude<keyof CacheState, 'held'>, number>

/** Field values by name. After decoding, they are not validated yet. */
export type CompactFields = Readonly<Record<string, unknown>>

export interface CompactCache {
  readonly name: string
  readonly fields: CompactFields
  readonly groups: readonly CompactGroup[]
}

export interface CompactHeartbeat {
  readonly incarnation: number
  readonly count: number
  readonly since: number
  readonly wallMs: unknown
  readonly timeMs: unknown
  readonly fields: CompactFields
  readonly caches: readonly CompactCache[]
}

type FieldNumbers = Readonly<Record<string, number>>

export function encodeHeartbeat (heartbeat: CompactHeartbeat): unknown[] {
  const { incarnation, count, since, wallMs = null, timeMs = null } = heartbeat
  const caches = heartbeat.caches.map((
    { name, fields, groups }
  ) => [name, numbered(fields, CACHE_FIELDS), encodeHeld(groups)])
  return [incarnation, count, since, wallMs, timeMs, numbered(heartbeat.fields, NODE_FIELDS), caches]
}

function numbered (fields: CompactFields, numbers: FieldNumbers): unknown[] {
  return Object.entries(fields).map(([name, value]) => [numbers[name], value])
}

const NumberedFields = v.array(v.tuple([v.count, v.unknown()]))
const HeartbeatArray = v.tuple([v.number(), v.count, v.count, v.unknown(), v.unknown(), NumberedFields,
  v.array(v.tuple([v.string(), NumberedFields, v.bytes]))])

const namesOf = (numbers: FieldNumbers): ReadonlyMap<number, string> =>
  new Map(Object.entries(numbers).map(([name, number]) => [number, name]))
const [NODE_NAMES, CACHE_NAMES] = [namesOf(NODE_FIELDS), namesOf(CACHE_FIELDS)]

/** @returns undefined if the value is not a valid compact heartbeat */
export function decodeHeartbeat (value: unknown, limits: Limits): CompactHeartbeat | undefined {
  const parsed = v.safeParse(HeartbeatArray, value)
  if (!parsed.success) return undefined
  const [incarnation, count, since, wallMs, timeMs, fields, encodedCaches] = parsed.output
  if (since >= count || encodedCaches.length > limits.maxCaches) return undefined
  try {
    const caches = encodedCaches.map(([name, ofCache, held]) => ({
      name,
      fields: named(ofCache, CACHE_NAMES),
      groups: decodeHeld(held, limits.maxGroups)
    }))
    return { incarnation, count, since, wallMs, timeMs, fields: named(fields, NODE_NAMES), caches }
  } catch (error) {
    if (error instanceof RangeError) return undefined
    throw error
  }
}

function named (
  fields: v.InferOutput<typeof NumberedFields>,
  names: ReadonlyMap<number, string>
): CompactFields {
  const known: Record<string, unknown> = {}
  for (const [number, value] of fields) {
    const name = names.get(number)
    if (name !== undefined) known[name] = value
  }
  return known
}
