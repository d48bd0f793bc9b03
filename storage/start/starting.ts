/**
 * How a cache comes back whose shards may be cold (SPEC S19).
 *
 *   a small store that fits the budget   is checked and read whole, as any other (loading.ts)
 *   any other                            rows only. Damage to blocks is found when they are read
 */
import type { ColdShards } from '../spilling/cold-shards.js'
import { DamageError } from '../../engine/cold/block-reads.js'
import { EMPTY_VECTOR } from '../../engine/base/state-vector.js'
import type { KnownByShard } from '../residency/residency.js'
import type { Store } from '../store.js'
import { forgetMetadata, readStartupMetadata, readWholeShard, needsWhole,
  type StartupMetadata } from './reading-rows.js'

/** In memory, records take about this many times their compressed size. */
const HEAP_PER_FILE_BYTE = 8

/**
 * @param first the result of readStartupMetadata
 * @param load loads the given shards into memory
 * @returns the stored entries of each shard that was not passed to `load`
 * @throws StoreError
 */
export async function readBack (
  { context, cursors, hydrating }: ColdShards,
  first: StartupMetadata | null,
  load: (store: Pick<Store, 'shards'>) => Promise<void>
): Promise<KnownByShard> {
  const { cold, store, table, limits, budget, topology, clock, onEvent } = context
  const storeBytes = await cold.bytes()
  let rows = first
  const mostBytes = Math.min(
    budget.bytes / 2 / budget.caches,
    limits.maxCheckedStoreBytes * HEAP_PER_FILE_BYTE
  )
  if (storeBytes <= limits.maxCheckedStoreBytes && (rows?.bytes ?? storeBytes) <= mostBytes) {
    forgetMetadata(context, topology.allNumbers())
    await load(store)
    return new Map()
  }
  const damaged: number[] = []
  const repair = async (suspect?: number): Promise<void> => {
    for (const damage of await cold.mend(suspect)) {
      onEvent({ type: 'shard-damaged', ...damage })
      damaged.push(damage.shard)
    }
  }
  rows ??= await repair().then(() => readStartupMetadata(context)) ?? stillDamaged()
  for (const shard of rows.whole) {
    const before = damaged.length
    const stored = await readWholeShard(context, shard) ??
      await repair(shard).then(() => readWholeShard(context, shard)) ?? stillDamaged()
    await load({ shards: () => [stored] })
    // The metadata of these shards now describes more than the store has.
    for (const other of damaged.slice(before).filter(each => table.isSpilled(each))) {
      needsWhole(context, rows, other)
    }
  }
  for (const shard of [...damaged, ...rows.whole]) context.persister.tails.needsCompaction(shard)
  for (const shard of rows.buried.keys()) {
    if (table.isSpilled(shard)) hydrating.withPurges.add(shard)
  }
  const known = table.rows.known()
  for (const shard of [...rows.withCursors, ...damaged].filter(each => topology.knows(each))) {
    cursors.groups.add(topology.groupOf(shard))
    if (!table.isSpilled(shard) && !rows.whole.has(shard)) known.set(shard, () => EMPTY_VECTOR)
  }
  clock.observe(rows.newestStamp)
  return known
}

function stillDamaged (): never {
  throw new DamageError('the store is damaged again right after it was repaired. Check the disk')
}
