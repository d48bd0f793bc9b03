/** The same again and again: nothing that a node uses may grow with it (SPEC B1). */
import type { Cluster } from '../machines/cluster.js'
import type { Usage } from '../machines/usage.js'
import type { Scenario } from '../scenario.js'

const NAMES = ['a', 'b']
const CYCLES = 30
/** By then caches are warm and the heap has its size. */
const WARM_CYCLES = 12
/**
 * Records that each cycle writes, reads through a consumer, and deletes. They are the same ones
 * each time: the tombstones of others would stay for ten minutes.
 */
const RECORDS = 500
/** The heap breathes by as much. */
const BREATH_MEBIBYTES = 60
/** After a whole collection: 2.3 and 3.3 were seen, and less with each cycle. */
const WARMING_MEBIBYTES = 6

export const cycles: readonly Scenario[] = [{
  name: 'cycles',
  shows: 'memory, descriptors, timers and disk use do not grow over 30 identical cycles',
  nodes: NAMES,
  replicas: 2,
  run: async ({ cluster, sleep, expect, restFor }) => {
    const usages: Usage[][] = []
    for (let cycle = 0; cycle < CYCLES; cycle++) {
      await turnOver(cluster, cycle)
      for (const name of NAMES) for (const link of cluster.linksOf(name)) link.reset()
      await sleep(700)
      // Under a load a node has 9 to 32 timers, from one moment to the next.
      const looked = sleep(300).then(() => Promise.all(NAMES.map(name => cluster.usageOf(name))))
      usages.push(await restFor(looked))
    }
    for (const [i, name] of NAMES.entries()) {
      // The least of several looks: one of them may come amid the work of a moment.
      const of = (what: keyof Usage, from: number, to: number): number =>
        Math.min(...usages.slice(from, to).map(each => each[i]?.[what] ?? Infinity))
      const grown = (
        what: keyof Usage
      ): readonly [before: number, after: number] => [of(what, WARM_CYCLES / 2, WARM_CYCLES),
        of(what, CYCLES - WARM_CYCLES / 2, CYCLES)]
      const [before, after] = grown('mebibytes')
      expect(after <= before + BREATH_MEBIBYTES, `${name} keeps ${before} MiB, and not ${after}`)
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

/** Records come, a consumer of a group of its own sees them, and they go. */
async function turnOver ({ cache }: Cluster, cycle: number): Promise<void> {
  const keys = Array.from({ length: RECORDS }, (_, i) => `cycle.${i}`)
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
