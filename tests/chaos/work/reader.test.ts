/** The reader of the chaos suite tells of answers that are too old, or that lack a record. */
import test from 'ava'
import { LAG_MS } from '../../../verification/chaos/oracle.js'
import { Reader } from '../../../verification/chaos/load.js'
import type { Fields } from '../../../engine/base/values.js'
import type { Cache } from '../../../node/cache/cache.js'
import { SimRandom } from '../../../verification/sim/random.js'
import { TimedTruth } from './timed-truth.js'

/** State 1 of `r` is older than the lag, and state 2 is not. */
async function mistakesOf (records: Readonly<Record<string, Fields>>): Promise<string> {
  const truth = new TimedTruth()
  truth.keeps('k', {})
  truth.reached('r', 0, 'done')
  truth.reached('r', 1, 'done', true)
  truth.atMs = LAG_MS
  truth.reached('r', 2, 'done')
  const cache = { getMany: (keys: string[]) => Promise.resolve(keys.map(key => records[key])) }
  await new Reader(truth, new SimRandom(1)).read(cache as unknown as Cache)
  return truth.wrong.join('\n')
}

test('a read may miss a write that is younger than the lag, and no older one (R27)', async t => {
  for (const state of [1, 2]) t.is(await mistakesOf({ k: {}, r: { state } }), '')
  t.regex(await mistakesOf({ k: {}, r: { state: 0 } }), /state 1 was acknowledged at 0/)
  t.regex(await mistakesOf({ k: {} }), /read r as undefined/)
})

test('a read shows no state that nobody wrote, and finds what stays', async t => {
  t.regex(await mistakesOf({ k: {}, r: { state: 3 } }), /read r as/)
  t.regex(await mistakesOf({ k: { n: 1 }, r: { state: 2 } }), /read k as {"n":1}/)
  t.regex(await mistakesOf({ r: { state: 2 } }), /not found: k/)
})

test('records are also read one by one', async t => {
  const truth = new TimedTruth()
  truth.keeps('k', {})
  truth.atMs = LAG_MS
  const cache = { getMany: (keys: string[]) => keys.map(() => ({})), get: () => undefined }
  const reader = new Reader(truth, new SimRandom(1))
  for (let i = 0; i < 3; i++) await reader.read(cache as unknown as Cache)
  t.regex(truth.wrong.join(), /not found: k/)
})

test('a side of a cut may show a part of a record, and no other value', async t => {
  const mistakesIn = async (isCut: boolean, record: Fields, isInParts = true): Promise<number> => {
    const truth = new TimedTruth()
    truth.keeps('k', { a: 1, n: 1 }, isInParts)
    if (isCut) truth.note('a route is cut', 'cut')
    truth.atMs = LAG_MS
    const cache = { getMany: (keys: string[]) => keys.map(() => record) }
    await new Reader(truth, new SimRandom(1)).read(cache as unknown as Cache)
    return truth.wrong.length
  }
  t.is(await mistakesIn(true, { a: 1 }), 0)
  t.true(await mistakesIn(true, { a: 2 }) > 0)
  t.true(await mistakesIn(true, { a: 1 }, false) > 0)
  t.true(await mistakesIn(false, { a: 1 }) > 0)
})
