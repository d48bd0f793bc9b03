/**
 * The stages of a record's way, as this tree does them and as the last tree did whose values were
 * objects. Each does what its node does between the bytes of a message and the shard.
 */
import { join } from 'node:path'
import { checkKey, type Fields } from '../../engine/base/values.js'
import { decodeCbor, encodeCbor } from '../../engine/base/cbor.js'
import { changesSince, type Change, type ChangedRecord } from '../../engine/changes.js'
import { startOf } from '../../engine/cursor.js'
import { limits, type Limits } from '../../engine/limits.js'
import { rowOf } from '../../engine/row/row.js'
import { Shard } from '../../engine/shard.js'
import { decodeWrites, encodeWrites, type Write, type WriteBody } from '../../engine/write/write.js'
import { decodeChanges, encodeChanges } from '../../pubsub/protocol/codecs.js'
import { shareHeads } from '../../replication/deltas/outbox.js'
import { encodeCommit } from '../../storage/stores/sqlite-deltas.js'

export interface DatedPut {
  readonly key: string
  readonly version: number
  readonly fields: Fields
}

export interface Stages {
  readonly Shard: typeof Shard
  readonly limits: Limits
  readonly startOf: typeof startOf
  readonly changesSince: typeof changesSince
  /** The writer makes a batch. */
  readonly send: (puts: readonly DatedPut[]) => Uint8Array
  /** The owner checks and buffers it. */
  readonly take: (shard: Shard, batch: Uint8Array) => void
  /** The part of a batch that has these deltas. */
  readonly publish: (deltas: Array<[shard: number, delta: Uint8Array]>) => object
  /** The bytes of the columns that SQLite is given for them. */
  readonly append: (deltas: readonly Uint8Array[]) => number
  /** The owner makes the answer to a poll. */
  readonly answer: (changes: readonly ChangedRecord[]) => Uint8Array
  /** The consumer makes objects of it. */
  readonly receive: (answer: Uint8Array) => readonly Change[]
}

export const STAGES: Stages = {
  Shard,
  limits,
  startOf,
  changesSince,
  send: puts =>
    encodeWrites(
      puts.map(({ key, version, fields }) => ({
        key,
        version,
        stamp: version,
        row: rowOf(fields)
      })),
      1
    ),
  take: (shard, batch) => {
    for (const write of decodeWrites(batch, 1, limits)) {
      checkKey(write.key, limits)
      shard.write(write as Write)
    }
  },
  publish: shareHeads,
  append: deltas => {
    const row = encodeCommit(deltas.map((data, shard) => ({ shard, seq: 1, checksum: 0, data })))
    return row.places.length + row.data.length
  },
  answer: encodeChanges,
  receive: answer => decodeChanges(answer, 0, limits)
}

/** The exports of OLD_MODULES that are used. */
interface OldExports extends Pick<Stages, 'Shard' | 'limits' | 'startOf' | 'changesSince'> {
  readonly checkKey: typeof checkKey
  readonly checkBody: (raw: { fields: unknown }, bounds: Limits) => WriteBody
  readonly approximateBytes: (fields: Fields) => number
  readonly writeBatchWithin: (bounds: Limits) => unknown
  readonly safeParse: (
    schema: unknown,
    value: unknown
  ) => { output: { writes: Array<[string, number, number, Fields]> } }
}

const OLD_MODULES = ['engine/checks/schema', 'engine/shard', 'engine/limits', 'engine/cursor',
  'engine/changes', 'engine/base/values', 'engine/write/write', 'replication/writes/write-protocol']

/** @param tree its folder */
export async function stagesOfObjects (tree: string): Promise<Stages> {
  const old = {} as OldExports
  for (const name of OLD_MODULES) Object.assign(old, await import(join(tree, `${name}.ts`)))
  const schema = old.writeBatchWithin(old.limits)
  return {
    ...old,
    send: puts => {
      const writes = puts.map(({ key, version, fields }) => [key, version, version, fields, null])
      return Buffer.from(
        encodeCbor({ cache: 'c', to: 1, concern: 'buffered', timeoutMs: 1, writes })
      )
    },
    take: (shard, batch) => {
      const { writes } = old.safeParse(schema, decodeCbor(batch)).output
      for (const [key, version, stamp, fields] of writes) {
        const body = old.checkBody({ fields }, old.limits)
        shard.write({ key: old.checkKey(key, old.limits), version, stamp, ...body })
      }
    },
    publish: deltas => ({ deltas }),
    // A row for each, with shard, number and checksum.
    append: deltas => deltas.reduce((sum, { length }) => sum + length + 12, 0),
    answer: given => {
      const changes = given as unknown as readonly Change[]
      for (const { fields } of changes) old.approximateBytes(fields)
      return encodeCbor(changes.map(change => ({ ...change, changed: [...change.changed] })))
    },
    receive: answer => decodeCbor(answer) as Change[]
  }
}
