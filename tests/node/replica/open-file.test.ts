/** Where the SQLite file of a node is written: on the store thread, or else on the event loop. */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { limits } from '../../../engine/limits.js'
import { timeSlicerOf, TURN_BUDGET_MS } from '../../../engine/time-slices.js'
import { openNode } from '../../../node/open-node.js'
import { openFile } from '../../../node/replica/open-store.js'
import { systemPorts } from '../../../node/system.js'
import { batch, readAll } from '../../../verification/testing/support.js'
import { temporaryFolder } from '../../storage/stores/temporary-folder.js'

/** Linux counts there what the calling thread has written. */
const OWN_IO = '/proc/thread-self/io'
const writtenBytes = (): number => Number(/^wchar: (\d+)/m.exec(readFileSync(OWN_IO, 'utf8'))?.[1])
const onLinux = existsSync(OWN_IO) ? test.serial : test.serial.skip

for (const durability of ['async', 'sync'] as const) {
  onLinux(`the event loop writes no commit or checkpoint, ${durability} (SPEC S8)`, async t => {
    const dataDir = temporaryFolder(t)
    const node = await openNode({ cluster: 'c', name: 'a', caches: { c: {} }, dataDir, durability })
    const before = writtenBytes()
    const text = randomBytes(150_000).toString('base64')
    try {
      for (let i = 0; i < 50; i++) await node.cache('c').put(`k${i}`, { text }, { ack: 'durable' })
      t.true(statSync(join(dataDir, 'c.sqlite')).size > 10 * text.length, 'a checkpoint was made')
    } finally {
      await node.close()
    }
    const bytes = writtenBytes() - before
    t.true(bytes < 50_000, `the event loop wrote ${bytes} bytes`)
  })
}

test('where no thread can start, a store warns and works (SPEC S8)', async t => {
  const path = join(temporaryFolder(t), 'c.sqlite')
  const warned = once(process, 'warning')
  const refuse = () => Promise.reject(new Error('threads are not permitted'))
  const store = await openFile({ path, limits }, systemPorts, refuse)
  t.teardown(() => store.close())
  t.regex(String(await warned), /c\.sqlite \(threads are not permitted\).* runs on the event loop/)
  await store.commit(batch({ deltas: [{ shard: 0, delta: new Uint8Array(8) }] }))
  t.is(readAll(store).length, 1)
})

test('on the event loop a checkpoint goes ahead of waiting requests (SPEC B6, S7)', async t => {
  const path = join(temporaryFolder(t), 'c.sqlite')
  let nowMs = 0
  const ports = { ...systemPorts, clock: { wallMs: () => nowMs, monotonicMs: () => nowMs } }
  const turns = timeSlicerOf(ports)
  const store = await openFile({ path, limits: { ...limits, maxWalPages: 1 } }, ports)
  t.teardown(() => store.close())
  let served = 0
  const requests = Array.from({ length: 20 }, () =>
    turns.run(() => {
      nowMs += TURN_BUDGET_MS
      served++
    }))
  await store.commit(batch({ deltas: [{ shard: 0, delta: new Uint8Array(8) }] }))
  t.true(served <= 2, `${served} requests came first`)
  await Promise.all(requests)
  t.is(readAll(store).length, 1)
})
