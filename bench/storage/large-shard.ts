/**
 * One large shard in a SQLite file on its thread: how long the turns of its fold are, and how long
 * a get and a page of changes take from its blocks. The system has the file in its cache.
 */
import type { StateVector } from '../../engine/base/state-vector.js'
import { compactWhole } from '../../engine/blocks/compaction.js'
import { decodeSnapshot } from '../../engine/blocks/snapshot.js'
import { limits } from '../../engine/limits.js'
import type { Row } from '../../engine/row/row.js'
import type { Store } from '../../storage/store.js'
import { sharedStoreThread, ThreadedStore } from '../../storage/stores/threaded-store.js'
import { keyOf, seededRandom } from '../engine/records.js'
import { pause } from '../measure.js'
import { StoredShards } from './stored-shards.js'
import { ColdReader } from './cold-reader.js'

const BATCH = 1000
/** Puts between two turns of the fold. */
const PUTS_MEANWHILE = 20
const GETS = 2000

/** Milliseconds of each. `atOnce` is the whole shard encoded in one turn, for comparison. */
export type LargeShardTimes = Record<'fold' | 'atOnce' | 'get' | 'page', number[]>

export async function largeShardTimes (
  path: string,
  rows: readonly Row[],
  records: number
): Promise<LargeShardTimes> {
  const thread = await sharedStoreThread()
  const store = new ThreadedStore(thread, { path, limits })
  await thread.result(store.opening)
  try {
    return { ...await foldTimes(store, rows, records), ...await readTimes(store, records) }
  } finally {
    await store.close()
  }
}

async function foldTimes (store: Store, rows: readonly Row[], records: number) {
  const node = new StoredShards(store, 1)
  let puts = 0
  const put = (count: number): void => {
    for (let i = 0; i < count; i++) {
      node.put(keyOf(puts % records), rows[puts++ % rows.length] as Row)
    }
  }
  for (let isDue = false; !isDue; isDue = puts >= records && node.persister.wantsSnapshot(0)) {
    while (node.isPending) await node.commit()
    put(BATCH)
    node.shards.open(0).flush()
  }
  const fold: number[] = []
  while (node.persister.wantsSnapshot(0)) {
    put(PUTS_MEANWHILE)
    fold.push(pause(() => node.flush()))
    await node.persister.synced()
  }
  return { fold, atOnce: [pause(() => compactWhole(node.shards.open(0), limits))] }
}

async function readTimes (store: Store, records: number) {
  const stored = [...store.shards()].find(shard => shard !== null)
  const snapshot = decodeSnapshot(stored?.snapshot ?? new Uint8Array(), limits)
  if (snapshot === null) throw new Error('the shard has no snapshot')
  const reader = await ColdReader.open(snapshot, at => store.readBlock(0, at))
  const random = seededRandom(1)
  const get: number[] = []
  while (get.length < GETS) {
    const fromMs = performance.now()
    const fields = await reader.get(keyOf(Math.floor(random() * records)), 0)
    get.push(performance.now() - fromMs)
    if (fields === undefined) throw new Error('a record was not found')
  }
  const page: number[] = []
  let changed = 0
  for (let seen: StateVector | null = new Map(); seen !== null;) {
    const fromMs = performance.now()
    const found = await reader.changes(seen, BATCH, 0)
    page.push(performance.now() - fromMs)
    changed += found.changes.length
    seen = found.more ? found.seen : null
  }
  if (changed !== records) throw new Error(`${changed} changes of ${records} records`)
  return { get, page }
}
