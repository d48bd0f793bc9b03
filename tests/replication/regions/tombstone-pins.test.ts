/** How long tombstones wait for a transfer to another region. */
import test from 'ava'
import type { CacheContext } from '../../../replication/contexts.js'
import { TombstonePins, MAX_PURGE_DELAY_MS } from '../../../replication/maintenance/stability.js'
import { VirtualTime } from '../../support/virtual-time.js'

const ROUND_MS = 60_000

test('a shard is pins while its blocks are asked for, within a bound (SPEC R53)', async t => {
  const time = new VirtualTime(1)
  const timing = { requestTimeoutMs: 3000 } as CacheContext['timing']
  const pins = new TombstonePins({ ports: time.ports('eu1'), timing })
  const rounds = MAX_PURGE_DELAY_MS / ROUND_MS
  const [endless, ended]: [boolean[], boolean[]] = [[], []]
  pins.askedFor(1)
  for (let round = 0; round <= rounds + 1; round++) {
    pins.askedFor(0)
    endless.push(pins.isPinned(0))
    ended.push(pins.isPinned(1))
    await time.advance(ROUND_MS)
  }
  t.deepEqual(endless, endless.map((_, round) => round !== rounds))
  t.deepEqual(ended, ended.map((_, round) => round < 2))
  t.false(pins.isPinned(2))
})
