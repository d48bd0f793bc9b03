/** Single records of a large cold shard with a long delta log (SPEC S10). Virtual time. */
import test, { type ExecutionContext } from 'ava'
import { pause } from '../../../engine/async/timers.js'
import { ColdCluster, keyAt } from './cold-cluster.js'

const [RECORDS, ROUNDS, PER_ROUND] = [4000, 20, 100]
const text = 'x'.repeat(100)

async function open (t: ExecutionContext) {
  const cluster = new ColdCluster(t)
  const { time } = cluster
  const cache = await cluster.up()
  const putAll = (from: number, length: number, fields: Record<string, string | number>) =>
    time.wait(cache.putMany(Array.from({ length }, (_, i) => [keyAt(from + i), fields])))
  await putAll(0, RECORDS, { text, round: -1 })
  await time.advance(5000)
  await cluster.cool()
  for (let round = 0; round < ROUNDS; round++) {
    await time.advance(1)
    await putAll(round * PER_ROUND, PER_ROUND, { round, pad: 'y'.repeat(30) })
  }
  return { cluster, cache, time }
}

test('a get reads only the delta and the blocks that have its key', async t => {
  const { cluster, cache, time } = await open(t)
  const { hydrated, tailDeltas } = cluster.residency()
  t.true(tailDeltas >= ROUNDS)
  await time.wait(cache.get('none'))
  for (const [i, round] of [[250, 2], [1999, 19], [3000, -1]] as const) {
    cluster.readBytes = 0
    t.like(await time.wait(cache.get(keyAt(i))), { text, round })
    t.true(cluster.readBytes > 0 && cluster.readBytes < 16 * 1024, `${cluster.readBytes} bytes`)
  }
  t.is(cluster.residency().hydrated.shards, hydrated.shards)
})

test('an operation sees a write that is not stored yet', async t => {
  const { cluster, cache, time } = await open(t)
  cluster.commitMs = 500
  cluster.beforeRead = () => pause(time.ports('disk').timers, 10)
  const add = () => cache.increment(keyAt(7), 'sold', 1, { ack: 'buffered' })
  await time.wait(Promise.all([add(), add()]))
  await time.wait(add())
  t.like(await time.wait(cache.get(keyAt(7))), { text, round: 0, sold: 3 })
})
