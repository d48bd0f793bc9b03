/** Gets and pages of changes from partial shards of a stored shard, without a node around them. */
import { type BlockSource, SnapshotReader,
  type Selection } from '../../engine/cold/partial-shard.js'
import type { Fields } from '../../engine/base/values.js'
import type { Horizon } from '../../engine/tombstones/horizon.js'
import { Shard } from '../../engine/shard.js'
import type { Snapshot } from '../../engine/blocks/snapshot.js'
import type { StateVector } from '../../engine/base/state-vector.js'
import { changesSince } from '../../engine/changes.js'
import { limits } from '../../engine/limits.js'
import { startOf } from '../../engine/cursor.js'

export class ColdReader {
  private constructor (readonly reader: SnapshotReader, private readonly horizon: Horizon) {}

  static async open (snapshot: Snapshot, read: BlockSource['read']): Promise<ColdReader> {
    const reader = await SnapshotReader.open({
      snapshot,
      read,
      limits,
      inTurn: async chunk => chunk()
    })
    return new ColdReader(reader, snapshot.horizon)
  }

  async get (key: string, now: number): Promise<Fields | undefined> {
    return this.#partialShard(await this.reader.selectKeys([key]), now).get(key)
  }

  async changes (seen: StateVector, limit: number, now: number) {
    const selection = await this.reader.selectAbove(seen, limit)
    const partialShard = this.#partialShard(selection, now)
    const page = changesSince(
      partialShard,
      { ...startOf(0), seen },
      limit,
      Infinity,
      Infinity,
      undefined,
      selection?.until
    )
    if (page.outcome !== 'changes') throw new Error(`the page says ${page.outcome}`)
    return { changes: page.changes, seen: page.cursor.seen, more: page.more }
  }

  #partialShard (selection: Selection | null, now: number): Shard {
    if (selection === null) throw new Error('a record is too large for an excerpt')
    const shard = new Shard({
      limits,
      shard: 0,
      incarnation: 1,
      now: () => now,
      onDelta: () => {},
      onEvent: () => {}
    })
    this.reader.fillPartialShard(shard, selection, this.horizon)
    return shard
  }
}
