/** The store thread ends, falls silent, or is at work while its process ends. */
import { execFile } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { promisify } from 'node:util'
import { Worker } from 'node:worker_threads'
import test, { type ExecutionContext } from 'ava'
import { StoreError } from '../../../../engine/errors.js'
import { limits } from '../../../../engine/limits.js'
import { intervals } from '../../../../engine/timing.js'
import { openSqliteStore } from '../../../../storage/stores/sqlite-store.js'
import { startWorker, StoreThread,
  ThreadedStore } from '../../../../storage/stores/threaded-store.js'
import { batch, readAll } from '../../../../verification/testing/support.js'
import { scriptOf } from '../../../support/script.js'
import { temporaryFolder } from '../temporary-folder.js'

/** A thread that does this with each request, and nothing else. */
function threadThat (t: ExecutionContext, code: string, timeout = {}): StoreThread {
  return new StoreThread(workerData => {
    const worker = new Worker(
      `const { port, replies } = require('node:worker_threads').workerData
      port.on('message', ({ id, body }) => { ${code} })`,
      { eval: true, execArgv: [], workerData, transferList: [workerData.port] }
    )
    t.teardown(async () => {
      await worker.terminate()
    })
    return worker
  }, { ...intervals, ...timeout })
}

for (const [how, code] of [['throws', 'throw Error("broken")'], ['exits', 'process.exit(3)']]) {
  test(`when the thread ${how}, waiting and later calls fail (SPEC S8)`, async t => {
    const thread = threadThat(t, code ?? '')
    const store = new ThreadedStore(thread, { path: 'never.db', limits })
    const ended = { instanceOf: StoreError, message: /has exited \((broken|status 3)\).* Restart/ }
    t.like(await t.throwsAsync(store.commit(batch({})), ended), { retryable: false })
    t.true(thread.hasEnded)
    t.throws(() => store.setMeta('a', 'b'), ended)
    t.throws(() => readAll(store), ended)
    await t.throwsAsync(store.close(), ended)
  })
}

test('a caller that keeps the event loop gives a silent thread up (SPEC S8)', t => {
  const thread = threadThat(t, '')
  const call = thread.send({ type: 'hello' })
  call.waitedMs = intervals.storeAnswerWaitMs - 1
  t.throws(() => thread.resultNow(call), { instanceOf: StoreError, message: /has not responded/ })
})

/** A thread that answers a hello at once, and any other request after 1.5 s and this code. */
async function lateThread (t: ExecutionContext, code = ''): Promise<StoreThread> {
  const thread = threadThat(
    t,
    `
    if (body.type !== 'hello' && body.type !== 'open') {
      Atomics.wait(replies, 0, 0, 1500)
      ${code}
    }
    port.postMessage({ id, body: { value: undefined } })
  `,
    { storeSlowMs: 100, storeStallMs: 200, storeAnswerWaitMs: 100 }
  )
  await thread.result(thread.send({ type: 'hello' }))
  await nextTurn()
  return thread
}

test.serial('a hanging write is not given up, and lets no heartbeat out (SPEC S8)', async t => {
  const store = new ThreadedStore(await lateThread(t), { path: 'never.db', limits })
  t.notThrows(() => store.setMeta('a', 'b'))
  let heartbeats = 0
  const timer = setInterval(() => heartbeats++, 100)
  await store.commit(batch({})).finally(() => clearInterval(timer))
  t.true(
    heartbeats <= 3,
    `${heartbeats} heartbeats; two or three are due before the node stands still`
  )
})

test.serial('a node that stalls goes on when its thread has ended (SPEC S8)', async t => {
  const thread = await lateThread(t, 'process.exit(3)')
  const store = new ThreadedStore(thread, { path: 'never.db', limits })
  await t.throwsAsync(store.commit(batch({})), { message: /has exited \(status 3\)/ })
})

test('a read gives null for as long as the thread is silent (SPEC S8, B6)', t => {
  const store = new ThreadedStore(threadThat(t, ''), { path: 'never.db', limits })
  const [first, second] = store.shards()
  t.deepEqual([first, second], [null, null])
})

test('the main.js beside a bundle is not taken for the thread (SPEC S8)', t => {
  t.throws(() => new StoreThread(data => startWorker(data, 'file:///app/main.js')), {
    message: /was bundled/
  })
})

test('a module that NODE_OPTIONS preloads does not run on the thread (SPEC S8)', async t => {
  const folder = temporaryFolder(t)
  const preload = join(folder, 'preload.cjs')
  writeFileSync(preload, "if (require('node:worker_threads').workerData?.replies) throw Error()")
  const script = scriptOf('tests/storage/stores/thread/commit-and-end.js')
  await t.notThrowsAsync(
    promisify(execFile)(process.execPath, [...script, join(folder, 'p.db')], {
      env: { ...process.env, NODE_OPTIONS: `--require ${JSON.stringify(preload)}` }
    })
  )
})

for (const end of ['exit', 'idle']) {
  test(`a process that ends by ${end} finishes the commits it began (SPEC S8)`, async t => {
    const path = join(temporaryFolder(t), 'prices.db')
    const script = scriptOf('tests/storage/stores/thread/commit-and-end.js')
    const { stderr } = await promisify(execFile)(process.execPath, [...script, path, '40', end])
    t.is(stderr, '')
    const store = openSqliteStore({ path, limits })
    t.teardown(() => store.close())
    t.is(readAll(store)[0]?.deltas.length, 40)
  })
}
