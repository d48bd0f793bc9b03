/** A node that restarts more often than its scrub goes round. */
import test from 'ava'
import { limits } from '../../../engine/limits.js'
import { Topology } from '../../../engine/topology/topology.js'
import type { CacheContext } from '../../../replication/contexts.js'
import type { ScrubParts } from '../../../replication/maintenance/scrub-comparison.js'
import { Scrub } from '../../../replication/maintenance/scrub.js'
import { VirtualTime } from '../../support/virtual-time.js'

const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS

for (const hours of [0.5, 8]) {
  test(`daily runs of ${hours} hours at the same time reach all shards (SPEC R37)`, async t => {
    const time = new VirtualTime(1)
    const shape = { shards: 8, groups: 1 }
    const visited = new Set<number>()
    const known = (shard: number) => visited.add(shard) && new Map()
    const parts = { shards: { known }, held: { has: () => true } } as unknown as ScrubParts
    for (let incarnation = 1; incarnation <= 40; incarnation++) {
      const scrub = new Scrub({
        ports: time.ports('a'),
        limits,
        shape,
        topology: new Topology(shape),
        self: { id: 'a', incarnation },
        timing: { scrubPeriodMs: DAY_MS }
      } as unknown as CacheContext, parts)
      await time.advance(hours * HOUR_MS)
      scrub.close()
      await time.advance(DAY_MS - hours * HOUR_MS)
    }
    t.is(visited.size, shape.shards)
  })
}
