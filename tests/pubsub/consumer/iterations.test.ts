/** `return()` beside a `next()` that waits. */
import test from 'ava'
import { startCluster } from '../../support/cluster.js'

const DONE = { done: true, value: undefined }

test('return() ends the wait of a consumer of a quiet cache (SPEC K9)', async t => {
  const cluster = await startCluster(t, ['a'])
  const client = await cluster.connect('w')
  const batches = client.cache('prices').consume({ group: 'g' })
  const next = batches.next()
  await cluster.time.until(() => client.consumers[0]?.cursors === 16, 'all to be read')
  t.deepEqual(await cluster.time.wait(Promise.all([next, batches.return()])), [DONE, DONE])
  t.deepEqual(client.consumers, [])
})

test('return() ends the wait of a scan and of a query for a node (SPEC K9)', async t => {
  const cluster = await startCluster(t, ['a'])
  const cache = await cluster.client('w')
  cluster.kill('a')
  const beganMs = cluster.time.nowMs
  for (const records of [cache.scan(), cache.query({ price: 1 })]) {
    t.deepEqual(await cluster.time.wait(Promise.all([records.next(), records.return()])), [DONE,
      DONE])
  }
  t.true(cluster.time.nowMs - beganMs < 100)
})

test('a group is refused whose name SQLite would cut short (SPEC U1)', async t => {
  const cache = await (await startCluster(t, ['a'])).client('w')
  t.throws(() => cache.consume({ group: 'a\0b' }), { message: /contains the character U\+0000/ })
})
