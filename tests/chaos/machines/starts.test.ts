/** The part of a start that is held to the bound of a recovery. */
import test from 'ava'
import { NodeStarts } from '../../../verification/chaos/cluster-nodes.js'

/** Node `a` is spawned at 0 and ready at 20 s; `b` starts beside it. */
async function catchUpMs (joins: ReadonlyArray<readonly [node: string, atMs: number]>, slowMs = 0) {
  let nowMs = 0
  const starts = new NodeStarts(() => nowMs)
  void starts.timed('b', 0, () => new Promise(() => {}))
  await starts.timed('a', slowMs, () => {
    for (const [node, atMs] of joins) {
      nowMs = atMs
      starts.joined(node)
    }
    nowMs = 20_000
    return Promise.resolve()
  })
  return starts.done[0]?.catchUpMs
}

test('a node catches up from its join on, or from its spawn where nobody heard it', async t => {
  t.is(await catchUpMs([['a', 3000]]), 17_000)
  t.is(await catchUpMs([]), 20_000)
})

test('a wait for another start, or a slowness that was ordered, does not count', async t => {
  t.is(await catchUpMs([['a', 3000], ['b', 15_000]]), 5000)
  t.is(await catchUpMs([['a', 3000]], 10_000), 10_000)
})

test('a second join gains no time, and neither does that of a node which runs', async t => {
  t.is(await catchUpMs([['a', 3000], ['a', 18_000], ['c', 19_000]]), 17_000)
})

test('a start that fails is over, and has no time', async t => {
  const starts = new NodeStarts()
  await t.throwsAsync(starts.timed('a', 0, () => Promise.reject(new Error('refused'))))
  t.deepEqual([starts.open.size, starts.done], [0, []])
})

test('a node goes first from its join until it is ready, or has failed', async t => {
  const told: string[] = []
  const starts = new NodeStarts(() => 0, pid => {
    told.push(`${pid} goes first`)
    return () => void told.push(`${pid} steps back`)
  })
  const start = (pid: number, end: () => Promise<void>) =>
    starts.timed('a', 0, onSpawn => {
      onSpawn(pid)
      told.push('joins')
      for (let times = 0; times < 2; times++) starts.joined('a')
      return end()
    })
  await start(7, () => Promise.resolve())
  await t.throwsAsync(start(8, () => Promise.reject(new Error('refused'))))
  t.deepEqual(told, [7, 8].flatMap(pid => ['joins', `${pid} goes first`, `${pid} steps back`]))
  t.like(starts.done, [{ wentFirst: true }])
})

test('a start says so where its node was not permitted to go first', async t => {
  const starts = new NodeStarts(() => 0, () => undefined)
  await starts.timed('a', 0, async onSpawn => {
    onSpawn(7)
    starts.joined('a')
  })
  t.like(starts.done, [{ wentFirst: false }])
})
