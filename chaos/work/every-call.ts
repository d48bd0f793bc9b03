/**
 * A cluster that refuses a call loses nothing by it, and faults are a reason for refusals. So once
 * it has settled, each kind of write has to be taken, and has to do what it says.
 */
import type { Cache } from '../../node/cache/cache.js'
import type { Truth } from './truth.js'

const KEY = 'last'
const ALL = { ack: { durable: 'all' } } as const

const CALLS: Readonly<Record<string, (cache: Cache) => Promise<unknown>>> = {
  delete: cache => cache.delete(KEY, ALL),
  replace: cache => cache.replace(KEY, { a: 1, gone: 1 }, ALL),
  put: cache => cache.put(KEY, { b: 2 }, ALL),
  unset: cache => cache.unset(KEY, ['gone'], ALL),
  increment: cache => cache.increment(KEY, 'n', 3, ALL),
  addToSet: cache => cache.addToSet(KEY, 'tags', ['x', 'y'], ALL),
  removeFromSet: cache => cache.removeFromSet(KEY, 'tags', ['y'], ALL),
  raiseTo: cache => cache.raiseTo(KEY, 'most', 4, ALL),
  lowerTo: cache => cache.lowerTo(KEY, 'least', 5, ALL),
  patch: cache => cache.patch(KEY, { stock: { value: 6, sequence: 1 } }, ALL),
  update: cache => cache.update(KEY, () => ({ c: 7 }), ALL)
}
const AFTER_ALL = { a: 1, b: 2, c: 7, n: 3, tags: ['x'], most: 4, least: 5, stock: 6 }

/** @param caches as each client has it: they take turns */
export async function makeEveryCall (caches: readonly Cache[], truth: Truth): Promise<void> {
  for (const [i, [name, call]] of Object.entries(CALLS).entries()) {
    const outcome = await truth.write(KEY, name, ALL.ack, call(caches[i % caches.length] as Cache))
    if (outcome === 'done') continue
    truth.wrong.push(truth.log.withWrites(KEY, `a cluster that has settled refuses ${name}`))
    return
  }
  truth.keeps(KEY, AFTER_ALL)
}
