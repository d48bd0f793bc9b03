/** Ends of pipelines, and marks without a Source. */
import { Readable, Writable, type Duplex } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { Mark } from '../../../connectors/index.js'

export function markOf (
  onCommit: () => unknown = () => {},
  cursors: Record<number, string> = {},
  Kind = Mark
): Mark {
  const shardCursors = new Map(Object.entries(cursors).map(([shard, it]) => [Number(shard), it]))
  const shards = new Set(shardCursors.keys())
  const facts = {
    shardCursors,
    shards,
    resets: [],
    numbering: { least: 0, shardOf: () => 0 },
    isCaughtUp: true,
    watermarkMs: 0,
    isIdle: false
  }
  return new Kind(facts, () => '', async () => {
    await onCommit()
    return true
  })
}

/** @returns what has come out of the last step */
export async function through (
  items: Iterable<unknown> | Readable,
  ...steps: Duplex[]
): Promise<unknown[]> {
  const all: unknown[] = []
  const end = new Writable({
    objectMode: true,
    write (item, _, goOn) {
      all.push(item)
      goOn()
    }
  })
  await pipeline([items instanceof Readable ? items : Readable.from(items), ...steps, end])
  return all
}

export function numbersBelow (count: number): number[] {
  return Array.from({ length: count }, (_, i) => i)
}
