/**
 * Write amplification: all bytes that SQLite writes, its write-ahead log included, over the bytes
 * of the deltas without their shapes. It is counted from an empty file until no fold is wanted and
 * the file is closed.
 */
import type { Row } from '../../engine/row/row.js'
import { keyOf, seededRandom } from '../engine/records.js'
import { openAsOnThread } from './appending.js'
import { StoredShards, writtenBytes } from './stored-shards.js'

const PUTS_PER_COMMIT = 400

export interface AmplifiedLoad {
  readonly shards: number
  readonly records: number
  readonly puts: number
  /** With 'Zipf' the chance of a record is about 1 / its rank. */
  readonly keys: 'uniform' | 'Zipf'
}

export async function amplificationOf (
  path: string,
  rows: readonly Row[],
  { shards, records, puts, keys }: AmplifiedLoad
): Promise<number> {
  const random = seededRandom(1)
  const store = openAsOnThread(path, shards)
  const node = new StoredShards(store, shards)
  const before = writtenBytes()
  for (let put = 1; put <= puts; put++) {
    const record = Math.floor(keys === 'Zipf' ? records ** random() : records * random())
    node.put(keyOf(record), rows[put % rows.length] as Row)
    if (put % PUTS_PER_COMMIT === 0) await node.commit()
  }
  while (node.isPending) await node.commit()
  await store.close()
  return (writtenBytes() - before) / node.sectionBytes
}
