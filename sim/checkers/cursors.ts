/**
 * While a node holds a placement group, its committed cursors never go back in the order by which
 * cursors are merged (SPEC C3, C8).
 */
import { comparePositions, decodeCursor, isStart, type Cursor } from '../../engine/cursor.js'
import { covers } from '../../engine/base/state-vector.js'
import { writerSummaryOf, membersOf, expandWriterSummaries } from '../../engine/garbage/eras.js'
import type { HorizonBounds } from '../../engine/garbage/floor.js'
import type { NodeMachine } from '../world/node-machine.js'
import { Violation } from '../violation.js'
import { shiftedVector } from '../../engine/split/shifting.js'

interface SeenCursor {
  readonly bytes: Uint8Array
  readonly cursor: Cursor
}

export class CursorWatch {
  /**
   * For each incarnation, cache and placement group: the cursors found by the last check, by shard
   * and consumer group.
   */
  readonly #seen = new Map<string, Map<string, SeenCursor>>()

  /**
   * Notes that a process dropped a placement group. If it acquires the group again, the cursors may
   * come from another node.
   */
  dropped (process: string | undefined, cache: string, group: number): void {
    this.#seen.delete(`${process} ${cache} ${group}`)
  }

  check ({ inside, process, world }: NodeMachine, cache: string): void {
    const replicator = inside?.replicas.get(cache)?.replicator
    for (const group of replicator?.held.all ?? []) {
      const id = `${process?.label} ${cache} ${group}`
      const seen = this.#seen.get(id) ?? new Map<string, SeenCursor>()
      this.#seen.set(id, seen)
      const { shards } = replicator as NonNullable<typeof replicator>
      for (
        const [shard, consumerGroup, bytes] of shards.cursors.of(shards.topology.shardsOf(group))
      ) {
        const name = `${shard} ${consumerGroup}`
        const before = seen.get(name)
        if (before?.bytes === bytes) continue
        const cursor = decodeCursor(bytes, shard, world.limits)
        if (before !== undefined && !isNoEarlier(cursor, before.cursor, shards.horizon(shard))) {
          throw new Violation(
            'a committed cursor never goes back',
            `${process?.label} ${cache} ${name}`
          )
        }
        seen.set(name, { bytes, cursor })
      }
      // SPEC R64: the cursor of each child shard is at least as far as that of its parent was.
      for (const [name, { cursor }] of seen) {
        if (!shards.topology.isParent(cursor.shard)) continue
        seen.delete(name)
        const consumerGroup = name.slice(name.indexOf(' ') + 1)
        const { generations } = shards.topology
        for (const [child, shift] of generations.routesOf(cursor.shard)) {
          const now = seen.get(`${child} ${consumerGroup}`)?.cursor
          const isKept = generations.isMergedSince(cursor.shard) ? isMergedInto : isNoEarlier
          const before = { ...cursor, readDependency: shiftedVector(cursor.readDependency, shift) }
          if (
            now !== undefined && isKept(now, before, withShiftedWriterSummaries(shards.horizon(child), shift))
          ) continue
          throw new Violation(
            'a committed cursor never goes back',
            `${process?.label} ${cache} ${name}, in its heir ${child}`
          )
        }
      }
    }
  }
}

/**
 * After a shard merge, a cursor refers to a writer summary of the second sibling by its shifted id,
 * while the GC horizon lists the shifted members under another id. The hash of the members shows
 * which id means them.
 */
function withShiftedWriterSummaries (horizon: HorizonBounds, shift: number): HorizonBounds {
  const eras = horizon.eras.flatMap(writerSummary => [
    writerSummary,
    ...Array.from({ length: shift }, (_, less) => {
      const by = shift - less
      return { ...writerSummary, id: writerSummaryOf(shiftedVector(membersOf([writerSummary]), -by)).id + by }
    })
  ])
  return { ...horizon, eras }
}

/**
 * After a shard merge, a cursor may be back at the start, or may have lost to a cursor of the other
 * sibling. The shard is then read again.
 */
function isMergedInto (now: Cursor, before: Cursor, { eras }: HorizonBounds): boolean {
  if (now.generation !== before.generation) return now.generation > before.generation
  return (now.generation > 0 && isStart(now)) ||
    covers(expandWriterSummaries(eras, now.readDependency), before.readDependency)
}

function isNoEarlier (now: Cursor, before: Cursor, { eras }: HorizonBounds): boolean {
  if (now.generation !== before.generation) return now.generation > before.generation
  // The position of a later member wins, even if an earlier member had come further (SPEC C38).
  const order = (now.term ?? 0) - (before.term ?? 0) || comparePositions(now, before)
  return order >= 0 && covers(expandWriterSummaries(eras, now.readDependency), before.readDependency)
}
