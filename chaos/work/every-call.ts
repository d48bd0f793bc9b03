/**
 * A cluster that refuses every call loses nothing, and faults excuse refusals. So once the cluster
 * has settled, it must accept each kind of write, and apply it correctly.
 */
import type { Fields } from '../../engine/base/values.js'
import type { Cache } from '../../node/cache/cache.js'
import { stateOf } from './shown.js'
import type { LoadOracle } from './truth.js'

/** They fall into several placement groups. */
const RECORDS = 8
const ALL = { ack: 'all' } as const
const HOUR_MS = 3_600_000

/** `changes` has the fields that the call sets, with undefined for those that it removes. */
type FinalCall = readonly [
  name: string,
  call: (cache: Cache, key: string) => Promise<unknown>,
  changes: Partial<Fields>
]

const stock = (value: number, sequence: number) => ({ stock: { value, sequence } })

const CALLS: readonly FinalCall[] = [
  ['put at 2000', (c, key) => c.put(key, { a: 1 }, { ...ALL, at: 2000 }), { a: 1 }],
  ['put at 1000', (c, key) => c.put(key, { a: 2 }, { ...ALL, at: 1000 }), {}],
  ['delete', (c, key) => c.delete(key, ALL), { a: undefined }],
  ['put', (c, key) => c.put(key, { b: 1 }, ALL), { b: 1 }],
  ['replace', (c, key) => c.replace(key, { c: 1, d: 1 }, ALL), { b: undefined, c: 1, d: 1 }],
  ['unset', (c, key) => c.unset(key, ['d'], ALL), { d: undefined }],
  ['put for an hour', (c, key) => c.put(key, { e: 1 }, { ...ALL, ttlMs: HOUR_MS }), { e: 1 }],
  ['increment', (c, key) => c.increment(key, 'n', 3, ALL), { n: 3 }],
  ['increment with an id', (c, key) => c.increment(key, 'n', 1, { ...ALL, id: 'i' }), { n: 4 }],
  ['the same id', (c, key) => c.increment(key, 'n', 1, { ...ALL, id: 'i' }), {}],
  ['addToSet', (c, key) => c.addToSet(key, 'tags', ['x', 'y'], ALL), { tags: ['x', 'y'] }],
  ['removeFromSet', (c, key) => c.removeFromSet(key, 'tags', ['y'], ALL), { tags: ['x'] }],
  ['raiseTo 4', (c, key) => c.raiseTo(key, 'most', 4, ALL), { most: 4 }],
  ['raiseTo 3', (c, key) => c.raiseTo(key, 'most', 3, ALL), {}],
  ['lowerTo 5', (c, key) => c.lowerTo(key, 'least', 5, ALL), { least: 5 }],
  ['lowerTo 6', (c, key) => c.lowerTo(key, 'least', 6, ALL), {}],
  ['sequence 2', (c, key) => c.patch(key, stock(6, 2), ALL), { stock: 6 }],
  ['sequence 1', (c, key) => c.patch(key, stock(7, 1), ALL), {}],
  ['update', (c, key) => c.update(key, was => ({ c: Number(was?.['c']) + 1 }), ALL), { c: 2 }]
]

/** @param caches the cache handle of each client; they are used in turn */
export async function makeEveryCall (caches: readonly Cache[], truth: LoadOracle): Promise<void> {
  await Promise.all(Array.from({ length: RECORDS }, async (_, record) => {
    const key = `last${record}`
    const mistake = await firstMistake(caches[record % caches.length] as Cache, key, truth)
    if (mistake !== undefined) truth.wrong.push(truth.log.withWrites(key, mistake))
  }))
}

async function firstMistake (cache: Cache, key: string, truth: LoadOracle): Promise<string | undefined> {
  let due: Fields = {}
  for (const [name, call, changes] of CALLS) {
    if (await truth.write(key, name, ALL.ack, call(cache, key)) !== 'done') {
      return `a recovered cluster refuses ${name}`
    }
    const after = Object.entries({ ...due, ...changes })
    due = Object.fromEntries(after.filter(([, value]) => value !== undefined)) as Fields
    const reading = cache.get(key)
    if (await truth.outcomeOf(`${key} read`, reading) !== 'done') {
      return `a recovered cluster does not return ${key} after ${name}`
    }
    const read = await reading ?? {}
    if (stateOf(read) !== stateOf(due)) return `${key} is ${JSON.stringify(read)} after ${name}`
  }
  truth.keeps(key, due)
  return undefined
}
