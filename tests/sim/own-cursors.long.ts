/** Programs with `from` under simulated faults, and the same with planted bugs. */
import test from 'ava'
import { StartCursors } from '../../pubsub/consumer/start-position.js'
import { simulate, SimulationError, type SimulatedProcess } from '../../verification/sim/index.js'
import { patch } from '../../verification/sim/patch.js'

const SEEDS = Number(process.env['MILLPOND_SEEDS'] ?? 6)

/** The database of a program outlives it, and takes a batch whole or not at all. */
function copyUnderFaults (seeds = SEEDS): Promise<void> {
  const fresh = () => ({
    rows: new Map<string, { shard: number, n: unknown, isStale?: boolean }>(),
    cursors: new Map<number, string>()
  })
  let db = fresh()
  const copier = async ({ cache, random, sleep }: SimulatedProcess): Promise<void> => {
    const from = [...db.cursors.values()]
    const options = { group: 'copier', from, batchSize: 7, tellsCaughtUp: true }
    for await (const batch of cache.consume(options)) {
      // Even a commit that comes too early must cost nothing.
      if (random.chance(0.5)) await batch.commit().catch(() => {})
      await sleep(random.int(1, 40))
      for (const row of db.rows.values()) row.isStale ||= batch.resets.includes(row.shard)
      for (const { key, shard, deleted, fields: { n } } of batch.changes) {
        if (deleted) db.rows.delete(key)
        else db.rows.set(key, { shard, n })
      }
      for (const [key, { shard, isStale }] of db.rows) {
        if (isStale === true && batch.caughtUp.includes(shard)) db.rows.delete(key)
      }
      for (const [shard, cursor] of batch.shardCursors) db.cursors.set(shard, cursor)
    }
  }
  return simulate({
    seeds,
    begin: () => db = fresh(),
    programs: { writer, copier },
    check: records =>
      [...records.keys(), ...db.rows.keys()].find(key =>
        db.rows.get(key)?.n !== records.get(key)?.['n']
      )
  })
}

async function writer ({ cache, random, sleep, isOver }: SimulatedProcess): Promise<void> {
  while (!isOver()) {
    const key = `k${random.int(1, 200)}`
    await (random.chance(0.2) ? cache.delete(key) : cache.put(key, { n: random.uint32() }))
    await sleep(10)
  }
}

test.serial('a copy with its own cursors is right under faults (SPEC C22)', async t => {
  await t.notThrowsAsync(copyUnderFaults())
})

test.serial('a consumer that goes by its group instead is found', async t => {
  t.teardown(patch(StartCursors.prototype, 'prepare', () => async () => {}))
  t.teardown(
    patch(StartCursors.prototype, 'settle', () => async (_, cursors) => ({ cursors, left: [] }))
  )
  // Few seeds meet the bug, and the first that does ends the run.
  await t.throwsAsync(copyUnderFaults(30), { instanceOf: SimulationError })
})
