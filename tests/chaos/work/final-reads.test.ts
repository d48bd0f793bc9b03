/** A query that leaves a record out is found. */
import test from 'ava'
import { wrongQueries } from '../../../chaos/work/final-reads.js'
import type { Where } from '../../../engine/query/query.js'
import type { Cache } from '../../../node/cache/cache.js'

async function mistakesOf (french: readonly string[]): Promise<string> {
  const query = ({ country }: Where) => country === 'France' ? french.map(key => ({ key })) : []
  const held = new Map([['a', { country: 'France' }], ['b', { country: 'Peru' }]])
  return (await wrongQueries({ query } as unknown as Cache, 'n', held)).join()
}

test('in the end a query gives all records that a scan finds for it, once (SPEC C9)', async t => {
  t.is(await mistakesOf(['a']), '')
  t.regex(await mistakesOf([]), /"France"} at n misses 1, such as a$/)
  t.regex(await mistakesOf(['a', 'a', 'b']), /gives a, once too often.*gives b,/)
})
