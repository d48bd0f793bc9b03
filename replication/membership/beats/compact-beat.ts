/**
 * A heartbeat without the names of its fields, and with only what changed after an earlier one
 * (SPEC R35). It is one CBOR array:
 *
 *   [incarnation, count, since, wallMs, timeMs, fields, caches]
 *
 *   since    it tells everything that changed after the heartbeat of this count. 0: it is whole
 *   fields   [number, value] for each field that is told
 *   caches   [name, fields, placement groups (held-bytes.ts)] for each cache of which any is told
 *
 * A partial heartbeat only changes values. A field, cache or placement group comes or goes with a
 * whole one.
 */
import * as v from '../../../engine/checks/schema.js'
import type { Limits } from '../../../engine/limits.js'
import type { CacheState, Heartbeat } from '../heartbeat.js'
import { decodeHeld, encodeHeld, type ToldGroup } from './held-bytes.js'

type InEveryBeat = 'incarnation' | 'count' | 'wallMs' | 'timeMs'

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
} as const satisfies Record<Exclude<keyof Heartbeat, InEveryBeat | 'caches'>, number>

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

/** By name. The values of one that was decoded are not checked yet. */
export type ToldFields = Readonly<Record<string, unknown>>

export interface ToldCache {
  readonly name: string
  readonly fields: ToldFields
  readonly groups: readonly ToldGroup[]
}

export interface CompactBeat {
  readonly incarnation: number
  readonly count: number
  readonly since: number
  readonly wallMs: unknown
  readonly timeMs: unknown
  readonly fields: ToldFields
  readonly caches: readonly ToldCache[]
}

type FieldNumbers = Readonly<Record<string, number>>

export function encodeBeat (beat: CompactBeat): unknown[] {
  const { incarnation, count, since, wallMs = null, timeMs = null } = beat
  const caches = beat.caches.map((
    { name, fields, groups }
  ) => [name, numbered(fields, CACHE_FIELDS), encodeHeld(groups)])
  return [incarnation, count, since, wallMs, timeMs, numbered(beat.fields, NODE_FIELDS), caches]
}

function numbered (fields: ToldFields, numbers: FieldNumbers): unknown[] {
  return Object.entries(fields).map(([name, value]) => [numbers[name], value])
}

const NumberedFields = v.array(v.tuple([v.count, v.unknown()]))
const BeatArray = v.tuple([v.number(), v.count, v.count, v.unknown(), v.unknown(), NumberedFields,
  v.array(v.tuple([v.string(), NumberedFields, v.bytes]))])

const namesOf = (numbers: FieldNumbers): ReadonlyMap<number, string> =>
  new Map(Object.entries(numbers).map(([name, number]) => [number, name]))
const [NODE_NAMES, CACHE_NAMES] = [namesOf(NODE_FIELDS), namesOf(CACHE_FIELDS)]

/** @returns undefined for a value that is no compact heartbeat */
export function decodeBeat (value: unknown, limits: Limits): CompactBeat | undefined {
  const parsed = v.safeParse(BeatArray, value)
  if (!parsed.success) return undefined
  const [incarnation, count, since, wallMs, timeMs, fields, told] = parsed.output
  if (since >= count || told.length > limits.maxCaches) return undefined
  try {
    const caches = told.map(([name, ofCache, held]) => ({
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
): ToldFields {
  const known: Record<string, unknown> = {}
  for (const [number, value] of fields) {
    const name = names.get(number)
    if (name !== undefined) known[name] = value
  }
  return known
}
