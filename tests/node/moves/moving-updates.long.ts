/** A program that has a node of its own finds its own writes, also while the data moves. */
import test from 'ava'
import { pause } from '../../../engine/async/timers.js'
import { startCluster } from '../../support/cluster.js'

for (const pauseMs of [2, 6, 10]) {
  for (
    const [where, name, before] of [
      ['a holder', 'a', ['a', 'b']],
      ['the only holder', 'a', ['a']],
      ['the new node', 'c', ['a', 'b']]
    ] as const
  ) {
    test(`updates every ${pauseMs} ms at ${where} find each other (SPEC T2)`, async t => {
      const cluster = await startCluster(t, before, { replicas: before.length })
      const { time } = cluster
      const { timers } = time.ports('program')
      const keys = Array.from({ length: 4 }, (_, i) => `k${i}`)
      let joined = false
      const update = async (key: string): Promise<number> => {
        const cache = cluster.cache(name)
        let done = 0
        for (; !joined || done < 10; done++) {
          await cache.update(key, fields => ({ n: Number(fields?.['n'] ?? 0) + 1 }))
          await pause(timers, pauseMs)
        }
        return done
      }
      const early = name === 'a' ? keys.map(update) : []
      await cluster.startNode('c')
      const updates = name === 'a' ? early : keys.map(update)
      await cluster.untilSettled()
      joined = true
      const counts = await time.wait(Promise.all(updates), 'the updates', 120_000)
      for (const [i, key] of keys.entries()) {
        t.is((await time.wait(cluster.cache(name).get(key)))?.['n'], counts[i], key)
      }
    })
  }
}
