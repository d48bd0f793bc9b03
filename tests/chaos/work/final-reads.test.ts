/** A query that leaves a record out is found. */
import test from 'ava'
import { finalEncodings, otherReadings, scanned,
  wrongQueries } from '../../../verification/chaos/oracle-final-checks.js'
import type { Cluster } from '../../../verification/chaos/cluster.js'
import type { Where } from '../../../engine/query/query.js'
import type { Cache } from '../../../node/cache/cache.js'

async function mistakesOf (
  french: readonly string[],
  fields: object = { country: 'France' }
): Promise<string> {
  const query = ({ country }: Where) =>
    country === 'France' ? french.map(key => ({ key, fields })) : []
  const held = new Map([['a', { country: 'France' }], ['b', { country: 'Peru' }]])
  return (await wrongQueries({ query } as unknown as Cache, 'n', held)).join()
}

test('in the end a query gives all records that a scan finds for it, once (SPEC C9)', async t => {
  t.is(await mistakesOf(['a']), '')
  t.regex(await mistakesOf(['a'], {}), /returns a as {}$/)
  t.regex(await mistakesOf([]), /"France"} at n misses 1, such as a$/)
  t.regex(await mistakesOf(['a', 'a', 'b']), /returns a once too often.*returns b once too often/)
})

test('a replica that differs is told with both reads, around the difference', t => {
  const recordsOf = (n: number) => new Map([['k', { text: 'x'.repeat(1000), n }]])
  t.deepEqual(otherReadings('a', recordsOf(1), recordsOf(1)), [])
  const [here, there] = [{ max: 2, min: 1 }, { min: 1, max: 2 }]
  t.deepEqual(otherReadings('a', new Map([['k', here]]), new Map([['k', there]])), [])
  t.regex(
    otherReadings('a', recordsOf(1), recordsOf(2)).join(),
    /^a returns a different value for k\n.* of a: x{74}","n":1}\n.* of the cache: x{74}","n":2}$/
  )
})

test('a scan gives no record twice', async t => {
  const problems: string[] = []
  const scan = () => ['a', 'b', 'a'].map(key => ({ key, fields: {} }))
  await scanned({ scan } as unknown as Cache, problems, 'n')
  t.deepEqual(problems, ['a scan of n returns a twice'])
})

test('replicas that cannot be compared do not pass for the same (SPEC E2)', async t => {
  const encodingsOf = (node: string) =>
    ['shared', node].map((dependency, shard) => {
      const digest = { dependency, bytes: '' }
      return { shard, asItIs: digest, collected: digest }
    })
  const cluster = { nodes: new Set(['a', 'b']), encodingsOf } as unknown as Cluster
  const { problems } = await finalEncodings(cluster)
  t.deepEqual(problems, ['1 of 2 pairs of replicas have not seen the same writes'])
})
