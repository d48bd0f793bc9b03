/** A node is ready once it has all that it should hold; whoever waits for that is told. */
import test from 'ava'
import { Readiness } from '../../../node/lifecycle/local-node.js'
import { StoreError } from '../../../engine/errors.js'
import { timeSlicerOf, TURN_BUDGET_MS } from '../../../engine/time-slices.js'
import type { Store } from '../../../storage/store.js'
import { MemoryDisk } from '../../../storage/stores/memory-store.js'
import { CACHE, startCluster } from '../../support/cluster.js'
import { VirtualTime } from '../../support/virtual-time.js'

test('a node is ready when it has all that it should hold (SPEC R24)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 1 })
  const { time } = cluster
  await time.wait(cluster.node('a').whenReady())
  cluster.kill('a')
  cluster.kill('b')
  const node = await cluster.startNode('a')
  await time.advance(5000)
  t.regex(node.waitsFor ?? '', /a is waiting for b, which may have data of placement group/)
  t.regex(node.status().caches[CACHE]?.waitsFor ?? '', /a is waiting for b/)
  await t.throwsAsync(time.wait(node.whenReady({ timeoutMs: 100 })), {
    code: 'TIMEOUT',
    message: /a is waiting for b/
  })
  const ready = node.whenReady()
  await cluster.startNode('b')
  await time.wait(ready)
  t.is(node.waitsFor, undefined)
})

class SmallDisk extends MemoryDisk {
  isFull = true

  override open (): Store {
    const store = super.open()
    const commit = store.commit.bind(store)
    store.commit = async batch => {
      if (this.isFull) throw new StoreError('no space left')
      await commit(batch)
    }
    return store
  }
}

test('a node is not ready before its store has what was fetched (SPEC R24)', async t => {
  const cluster = await startCluster(t, ['a'], { expect: ['store-commit-failed'] })
  const { time } = cluster
  await time.wait(cluster.cache('a').put('k', { n: 1 }, { ack: 'durable' }))
  const disk = new SmallDisk()
  cluster.disks.set('b', disk)
  const node = await cluster.startNode('b')
  await cluster.untilSettled()
  await time.advance(5000)
  t.is(node.waitsFor, 'b is still writing the data of prices that it fetched to its disk')
  t.deepEqual(await time.wait(node.cache(CACHE).get('k')), { n: 1 }, 'it serves what it has')
  const ready = node.whenReady()
  disk.isFull = false
  await time.wait(ready)
  t.is(node.waitsFor, undefined)
})

test('waiting to be ready ends with its time, its signal, or the node (SPEC R24)', async t => {
  const time = new VirtualTime(1)
  let lack: string | undefined = 'a waits for b'
  const readiness = new Readiness(time.ports('node'), () => lack)
  t.throws(() => readiness.when({ timeoutMS: 5 } as object), { instanceOf: TypeError })
  const controller = new AbortController()
  const ended = Promise.allSettled([
    readiness.when({ timeoutMs: 50 }),
    readiness.when({ signal: controller.signal }),
    readiness.when({})
  ])
  await time.advance(60)
  controller.abort()
  readiness.check() // not yet
  readiness.close()
  t.deepEqual(
    (await ended).map(each => each.status === 'rejected' && (each.reason as { code: string }).code),
    ['TIMEOUT', 'ABORTED', 'CLOSED']
  )
  lack = undefined
  await t.throwsAsync(readiness.when({}), { code: 'CLOSED' })
})

test('a node that gets more to hold within a turn is not ready in between (SPEC R24)', async t => {
  const time = new VirtualTime(1)
  let lack: string | undefined
  const readiness = new Readiness(time.ports('node'), () => lack)
  lack = 'one cache is fetched'
  let isReady = false
  const ready = readiness.when({}).then(() => {
    isReady = true
  })
  lack = undefined
  readiness.check()
  lack = 'another cache got more placement groups'
  await time.advance(10)
  t.false(isReady)
  lack = undefined
  readiness.check()
  await time.wait(ready)
  t.true(isReady)
})

test('a node that has to give way says that it is ready only while it is (SPEC R24)', async t => {
  const time = new VirtualTime(1)
  const { clock, ...others } = time.ports('node')
  let workedMs = 0
  const ports = { ...others, clock: { ...clock, monotonicMs: () => time.nowMs + workedMs } }
  let lack: string | undefined
  const readiness = new Readiness(ports, () => lack)
  timeSlicerOf(ports).isOver()
  workedMs += TURN_BUDGET_MS
  let isReady = false
  const ready = readiness.when({}).then(() => {
    isReady = true
  })
  lack = 'a holder was met again'
  await time.advance(10)
  t.false(isReady)
  lack = undefined
  readiness.check()
  await time.wait(ready)
  t.true(isReady)
})

test('a node that is asked while a member leaves counts what that leaves to it (R24)', async t => {
  const time = new VirtualTime(1)
  const lacks: string[] = []
  const readiness = new Readiness(time.ports('node'), () => lacks[0])
  const ready = readiness.when({ timeoutMs: 50 }) // as from a listener of `member-left`
  lacks.push('a is waiting for c')
  await t.throwsAsync(time.wait(ready), { code: 'TIMEOUT', message: /a is waiting for c/ })
})
