/** Reads of a record that has many entries, at its holder. */
import test, { type ExecutionContext } from 'ava'
import { startCluster } from '../../support/cluster.js'
import { Turns } from '../../../engine/turns.js'

async function withLargeSet (t: ExecutionContext) {
  const cluster = await startCluster(t, ['a'], { replicas: 1 })
  const [{ time }, cache] = [cluster, cluster.cache('a')]
  for (let i = 0; i < 100; i++) {
    await time.wait(Promise.all([cache.addToSet('k', 's', i), cache.flush()]))
  }
  return { time, cache }
}

test('one element of a large set is found without the others (SPEC B9)', async t => {
  const { time, cache } = await withLargeSet(t)
  await time.wait(Promise.all([cache.removeFromSet('k', 's', 7), cache.put('k', { n: 1 })]))
  const asked = [0, 7, '8', 100].map(element => cache.hasElement('k', 's', element))
  t.deepEqual(await time.wait(Promise.all(asked)), [true, false, false, false])
  await t.throwsAsync(time.wait(cache.hasElement('k', 'n', 1)), { message: /is no set/ })
})

test('a loop of reads of a large set gives way once the turn is over (SPEC B6)', async t => {
  const { time, cache } = await withLargeSet(t)
  const isOver = Object.getOwnPropertyDescriptor(Turns.prototype, 'isOver') as PropertyDescriptor
  Turns.prototype.isOver = () => true
  let reads = 0
  const all = Array.from({ length: 8 }, () => cache.get('k').then(() => reads++))
  Object.defineProperty(Turns.prototype, 'isOver', isOver)
  await Promise.resolve()
  t.is(reads, 1)
  await time.wait(Promise.all(all))
})
