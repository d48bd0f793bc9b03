import test from 'ava'
import { pause } from '../../../engine/async/timers.js'
import { startCluster } from '../../support/cluster.js'

const TIMING = { collectIntervalMs: 1000, tombstoneMinAgeMs: 1000, diskLostAfterMs: 1000 }

for (
  const [title, others, collections] of [
    ['a node that was always alone drops its tombstones', [], 1],
    ['a node keeps its tombstones for the only other one, which is lost', ['b'], 0]
  ] as const
) {
  test(`${title} (SPEC E21)`, async t => {
    const cluster = await startCluster(t, ['a', ...others], { replicas: 2, timing: TIMING })
    const timers = cluster.time.ports('test').timers
    for (const name of others) cluster.kill(name)
    await cluster.time.wait(pause(timers, 10_000))
    await cluster.time.wait(cluster.cache('a').delete('k'))
    await cluster.time.wait(pause(timers, 3000))
    t.is(cluster.eventsOf('tombstones-collected').length, collections)
  })
}
