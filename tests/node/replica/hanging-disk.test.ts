/** The disk of a node hangs. It has a file of its own: a process has one store thread. */
import { execFile, execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { Worker } from 'node:worker_threads'
import test, { type ExecutionContext } from 'ava'
import { limits } from '../../../engine/limits.js'
import { intervals } from '../../../engine/timing.js'
import { openNode } from '../../../node/open-node.js'
import { startWorker, sharedStoreThread, StoreThread,
  ThreadedStore } from '../../../storage/stores/threaded-store.js'
import { replace } from '../../support/replaced-adapters.js'
import { temporaryFolder } from '../../storage/stores/temporary-folder.js'

/** Reads the pipe once the count of turns has stood still for half a second, or after 30 s. */
const WATCHER = `
  const { workerData: { turns, pipe }, parentPort } = require('node:worker_threads')
  let isStill = false
  for (const end = Date.now() + 30_000; !isStill && Date.now() < end;) {
    isStill = Atomics.wait(turns, 0, Atomics.load(turns, 0), 500) === 'timed-out'
  }
  require('node:fs').readFileSync(pipe)
  parentPort.postMessage(isStill)
`

/**
 * The thread opens a store whose spare roster is a named pipe, and waits there for a reader.
 * @returns the path of the pipe
 */
function hang (t: ExecutionContext, thread: StoreThread): string {
  const path = join(temporaryFolder(t), 'hanging.db')
  const pipe = `${path}-roster`
  execFileSync('mkfifo', [pipe])
  const hanging = new ThreadedStore(thread, { path, limits })
  t.teardown(() => Promise.allSettled([hanging.close()])) // a pipe takes no fsync
  return pipe
}

test.serial('a node stalls while its disk hangs, and then ends its commit (SPEC S8)', async t => {
  const dataDir = temporaryFolder(t)
  const thread = new StoreThread(startWorker, { ...intervals, storeStallMs: intervals.storeSlowMs })
  const store = new ThreadedStore(thread, { path: join(dataDir, 'c.sqlite'), limits })
  const node = await openNode(
    { cluster: 'c', name: 'a', caches: { c: {} } },
    {
      // A roster would stop the event loop as well.
      openStore: () => replace(store, { setMeta: () => {} })
    }
  )
  t.teardown(() => node.close())
  await node.whenReady()

  const pipe = hang(t, thread)
  const turns = new Int32Array(new SharedArrayBuffer(4))
  const timer = setInterval(() => {
    Atomics.add(turns, 0, 1)
    Atomics.notify(turns, 0)
  }, 5)
  t.teardown(() => clearInterval(timer))
  const watcher = new Worker(WATCHER, { eval: true, execArgv: [], workerData: { turns, pipe } })
  const watched = once(watcher, 'message')

  await node.cache('c').put('k', { n: 1 }, { ack: 'durable', timeoutMs: 60_000 })
  t.deepEqual(await watched, [true], 'the event loop stood still')
  t.true(Atomics.load(turns, 0) > 0, 'and had turned before')
})

test.serial('a node whose disk is slow says so (SPEC S8)', async t => {
  const told: string[] = []
  const config = { cluster: 'c', name: 'a', caches: { c: {} }, dataDir: temporaryFolder(t) }
  const node = await openNode(config, { onEvent: ({ type }) => told.push(type) })
  t.teardown(() => node.close())
  await node.whenReady()
  const pipe = hang(t, await sharedStoreThread())
  told.length = 0
  await Promise.all([
    promisify(execFile)('sh', ['-c', 'sleep 4; cat "$0" >/dev/null', pipe]),
    node.cache('c').put('k', { n: 1 }, { ack: 'durable', timeoutMs: 60_000 })
  ])
  t.true(told.includes('store-slow'))
})
