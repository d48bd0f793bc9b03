/** The chaos suite tells where one cache shows something of another. */
import test, { type ExecutionContext } from 'ava'
import { IsolationCheck } from '../../../verification/chaos/oracle-final-checks.js'
import type { Cache } from '../../../node/cache/cache.js'
import { openNode } from '../../../node/open-node.js'

async function twoCaches (t: ExecutionContext) {
  const node = await openNode({ cluster: 'c', caches: { a: { shards: 4 }, b: { shards: 4 } } })
  t.teardown(() => node.close())
  return { a: node.cache('a'), b: node.cache('b') }
}

async function verdictOf (left: Cache, right: Cache, restart = () => Promise.resolve()) {
  const caches = new Map([['left', left], ['right', right]])
  const neighbour = await IsolationCheck.start({ caches, restart }, 'group')
  return (await neighbour.verdict()).join('\n')
}

test('caches that keep to themselves pass', async t => {
  const { a, b } = await twoCaches(t)
  t.is(await verdictOf(a, b), '')
})

test('records that merge across caches are told, and so are cursors that are shared', async t => {
  const { a } = await twoCaches(t)
  const verdict = await verdictOf(a, a)
  t.regex(verdict, /the cache left has kept0 as \{"left":0,"right":0\}/)
  t.regex(verdict, /the cache right shows kept0 as undefined/)
})

test('a record that crosses in a restart is told', async t => {
  const { a, b } = await twoCaches(t)
  const verdict = await verdictOf(a, b, async () => {
    await b.put('kept7', { left: 7 })
  })
  t.regex(verdict, /^the cache right is back with kept7 /)
})
