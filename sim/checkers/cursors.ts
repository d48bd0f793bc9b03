/**
 * Committed cursors never go back while a node holds their group, in the order in which they join
 * (SPEC C3, C8).
 */
import { comparePositions, decodeCursor, isStart, type Cursor } from '../../engine/cursor.js'
import { covers } from '../../engine/base/state-vector.js'
import { eraOf, membersOf, spelledOut } from '../../engine/garbage/eras.js'
import type { FloorMarks } from '../../engine/garbage/floor.js'
import type { NodeMachine } from '../world/node-machine.js'
import { Violation } from '../violation.js'
import { shiftedVector } from '../../engine/split/shifting.js'

interface Seen {
  readonly bytes: Uint8Array
  readonly cursor: Cursor
}

export class CursorWatch {
  /**
   * Per process life, cache and placement group: the cursors found at the last look, by shard and
   * consumer group.
   */
  readonly #seen = new Map<string, Map<string, Seen>>()

  /**
   * A process gave a placement group up. Cursors that are there when it takes the group up again
   * may come from another node.
   */
  dropped (process: string | undefined, cache: string, group: number): void {
    this.#seen.delete(`${process} ${cache} ${group}`)
  }

  check ({ inside, process, world }: NodeMachine, cache: string): void {
    const replicator = inside?.replicas.get(cache)?.replicator
    for (const group of replicator?.held.all ?? []) {
      const id = `${process?.label} ${cache} ${group}`
      const seen = this.#seen.get(id) ?? new Map<string, Seen>()
      this.#seen.set(id, seen)
      const { shards } = replicator as NonNullable<typeof replicator>
      for (
        const [shard, consumerGroup, bytes] of shards.cursors.of(shards.topology.shardsOf(group))
      ) {
        const name = `${shard} ${consumerGroup}`
        const before = seen.get(name)
        if (before?.bytes === bytes) continue
        const cursor = decodeCursor(bytes, shard, world.limits)
        if (before !== undefined && !isNoEarlier(cursor, before.cursor, shards.floor(shard))) {
          throw new Violation(
            'a committed cursor never goes back',
            `${process?.label} ${cache} ${name}`
          )
        }
        seen.set(name, { bytes, cursor })
      }
      // SPEC R64: each heir has come as far as its parent had.
      for (const [name, { cursor }] of seen) {
        if (!shards.topology.isParent(cursor.shard)) continue
        seen.delete(name)
        const consumerGroup = name.slice(name.indexOf(' ') + 1)
        const { generations } = shards.topology
        for (const [heir, shift] of generations.routesOf(cursor.shard)) {
          const now = seen.get(`${heir} ${consumerGroup}`)?.cursor
          const isKept = generations.isMergedSince(cursor.shard) ? isMergedInto : isNoEarlier
          const before = { ...cursor, witness: shiftedVector(cursor.witness, shift) }
          if (
            now !== undefined && isKept(now, before, withShiftedEras(shards.floor(heir), shift))
          ) continue
          throw new Violation(
            'a committed cursor never goes back',
            `${process?.label} ${cache} ${name}, in its heir ${heir}`
          )
        }
      }
    }
  }
}

/**
 * A cursor names an era of the second sibling by its shifted id, and the floor tells the shifted
 * members under another one. The hash of the members proves which id stands for them.
 */
function withShiftedEras (floor: FloorMarks, shift: number): FloorMarks {
  const eras = floor.eras.flatMap(era => [
    era,
    ...Array.from({ length: shift }, (_, less) => {
      const by = shift - less
      return { ...era, id: eraOf(shiftedVector(membersOf([era]), -by)).id + by }
    })
  ])
  return { ...floor, eras }
}

/** A merged cursor may be a start, or have lost to one of the other sibling: it is read again. */
function isMergedInto (now: Cursor, before: Cursor, { eras }: FloorMarks): boolean {
  if (now.generation !== before.generation) return now.generation > before.generation
  return (now.generation > 0 && isStart(now)) ||
    covers(spelledOut(eras, now.witness), before.witness)
}

function isNoEarlier (now: Cursor, before: Cursor, { eras }: FloorMarks): boolean {
  if (now.generation !== before.generation) return now.generation > before.generation
  // The position of a later member stands, even if an earlier one had come further (SPEC C38).
  const order = (now.term ?? 0) - (before.term ?? 0) || comparePositions(now, before)
  return order >= 0 && covers(spelledOut(eras, now.witness), before.witness)
}
