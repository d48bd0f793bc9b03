/** Repeats the same cycle, and checks that no resource of a node grows (SPEC B1). */
import type { Cluster } from '../machines/cluster.js'
import type { Usage } from '../machines/usage.js'
import type { Scenario } from '../scenario.js'

const CYCLE_NODES = ['a', 'b']
const CYCLES = 30
/** By then caches are warm and the heap has its size. */
const WARM_CYCLES = 12
/**
 * Records that each cycle writes, consumes and deletes. Every cycle uses the same keys, because the
 * tombstones of new keys would accumulate for ten minutes.
 */
const CYCLE_RECORDS = 500
/** The heap normally fluctuates by this much. */
const JITTER_MEBIBYTES = 60
/** The allowed growth of the live heap. 2.3 and 3.3 MiB were measured, and less with each cycle. */
const WARMING_MEBIBYTES = 6

export const cycleScenarios: readonly Scenario[] = [{
  name: 'cycles',
  shows: 'memory, descriptors, timers and disk use do not grow over 30 identical cycles',
  nodes: CYCLE_NODES,
  replicas: 2,
  run: async ({ cluster, sleep, expect, pauseLoadFor }) => {
    const usages: Usage[][] = []
    for (let cycle = 0; cycle < CYCLES; cycle++) {
      await turnOver(cluster, cycle)
      for (const name of CYCLE_NODES) for (const link of cluster.linksOf(name)) link.reset()
      await sleep(700)
      // Under a load a node has 9 to 32 timers, from one moment to the next.
      const sampled = sleep(300).then(() => Promise.all(CYCLE_NODES.map(name => cluster.usageOf(name))))
      usages.push(await pauseLoadFor(sampled))
    }
    for (const [i, name] of CYCLE_NODES.entries()) {
      // Take the minimum of several samples, because one may coincide with a burst of work.
      const of = (what: keyof Usage, from: number, to: number): number =>
        Math.min(...usages.slice(from, to).map(each => each[i]?.[what] ?? Infinity))
      const grown = (
        what: keyof Usage
      ): readonly [before: number, after: number] => [of(what, WARM_CYCLES / 2, WARM_CYCLES),
        of(what, CYCLES - WARM_CYCLES / 2, CYCLES)]
      const [before, after] = grown('mebibytes')
      expect(after <= before + JITTER_MEBIBYTES, `${name} keeps ${before} MiB, and not ${after}`)
      const [used, kept] = grown('liveMebibytes')
      expect(kept <= used + WARMING_MEBIBYTES, `${name} uses ${used} MiB, and not ${kept}`)
      const [few, many] = grown('descriptors')
      expect(many <= few + 2, `${name} keeps ${few} descriptors, and not ${many}`)
      const [calm, busy] = grown('timers')
      expect(busy <= calm + 4, `${name} keeps ${calm} timers, and not ${busy}`)
      const [small, large] = grown('diskMebibytes')
      expect(large <= small * 2 + 16, `${name} keeps ${small} MiB of files, and not ${large}`)
    }
  }
}]

/** Writes records, consumes them in a separate group, and deletes them. */
async function turnOver ({ cache }: Cluster, cycle: number): Promise<void> {
  const keys = Array.from({ length: CYCLE_RECORDS }, (_, i) => `cycle.${i}`)
  const settled = (calls: ReadonlyArray<Promise<void>>): Promise<unknown> =>
    Promise.allSettled(calls)
  await settled(keys.map(key => cache.put(key, { cycle })))
  const left = new Set(keys)
  for await (
    const { changes } of cache.consume({ group: `cycle${cycle % 4}`, stopWhenIdleMs: 1000 })
  ) {
    for (const { key } of changes) left.delete(key)
    if (left.size === 0) break
  }
  await settled(keys.map(key => cache.delete(key)))
}
