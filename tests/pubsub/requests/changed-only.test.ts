/** A copy that is made of the changed fields alone. */
import test from 'ava'
import { pause } from '../../../engine/async/timers.js'
import type { Fields } from '../../../engine/base/values.js'
import { startCluster } from '../../support/cluster.js'

test('the changed fields make a true copy, also with retries (SPEC C26, C29)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { shards: 2, groups: 2 })
  const [{ time }, copy] = [cluster, new Map<string, Fields>()]
  const draw = (most: number): number => time.random.uint32() % most
  let partial = 0
  const options = { group: 'g', batchSize: 3, attempts: 100, backoffMs: 5, concurrency: 4 }
  const handling = (await cluster.client('w')).handle(
    { ...options, filter: { changedOnly: true } },
    async ({ key, fields, deleted, isPartial }) => {
      await pause(time.ports('test').timers, draw(20))
      if (draw(4) === 0) throw new Error('not now')
      if (isPartial) partial++
      if (deleted) copy.delete(key)
      else copy.set(key, { ...isPartial && copy.get(key), ...fields })
    }
  )
  for (let round = 0; round < 10; round++) {
    for (let n = 0; n < 60; n++) {
      const [cache, key] = [cluster.cache(draw(2) ? 'a' : 'b'), `k${draw(10)}`]
      const fields = { [`f${draw(4)}`]: n }
      const writes = [
        () => cache.delete(key),
        () => cache.replace(key, fields),
        () => cache.put(key, fields, { ttlMs: 100 }),
        () => cache.increment(key, 'count'),
        () => cache.patch(key, { [`f${draw(4)}`]: { value: undefined } })
      ]
      await time.wait(writes[draw(25)]?.() ?? cache.put(key, fields))
    }
    await time.advance(5000)
    const records = await cluster.scan(cluster.cache('a'))
    t.deepEqual(Object.fromEntries(copy), Object.fromEntries(records))
  }
  await time.wait(handling.drain())
  t.true(partial > 20, `${partial} partial changes`)
})
