import { limits } from '../../engine/limits.js'
import { Entry } from '../../engine/record/entry.js'
import { ShardLog } from '../../engine/log/log.js'
import { isDeleted } from '../../engine/record/reading.js'
import type { Run } from '../../engine/log/run.js'
import { ShardState } from '../../engine/shard-state.js'
import { Shard, type MergeResult } from '../../engine/shard.js'
import type { Write } from '../../engine/write/write.js'
import type { StateVector } from '../../engine/base/state-vector.js'
import { decodeUpdate, encodeUpdate } from '../../engine/log/update.js'
import { patch } from '../patch.js'
import { undoAll, type Mutant } from './mutant.js'
import { NO_ROW } from '../../engine/row/row.js'
import type { Shape } from '../../engine/row/shape.js'
import { ShapeTable } from '../../engine/row/shape-table.js'

export const ENGINE_MUTANTS: readonly Mutant[] = [
  {
    name: 'same-date-same-write',
    breaks: 'a write that has the date of another one is taken for a copy of it',
    seeds: 20,
    from: 2,
    plant: () =>
      patch(
        Shard.prototype,
        'standingAbove',
        original =>
          function (this: Shard, write: Write): number {
            const above = original.call(this, write)
            return above === write.version ? 0 : above
          }
      )
  },
  {
    name: 'tombstone-dropped',
    breaks: 'a shard with garbage forgets its deletes too, so an older write of the key comes back',
    seeds: 20,
    plant: () => {
      return patch(ShardState.prototype, 'settle', original =>
        function (this: ShardState): void {
          original.call(this)
          if (this.log.holes === 0 || this.pending.size > 0) return
          for (const head of [...this.table.objects()]) {
            if (head?.isPlain === true && isDeleted(head)) this.drop(head)
          }
        })
    }
  },
  {
    name: 'compaction-loses-entry',
    breaks: 'a log that is rid of superseded entries loses a live one with them',
    seeds: 20,
    plant: () => {
      const lost = new WeakMap<ShardLog, Set<string>>()
      const isLost = (log: ShardLog, incarnation: number, clock: number): boolean =>
        lost.get(log)?.has(`${incarnation}:${clock}`) === true
      return undoAll(
        patch(
          ShardLog.prototype,
          'bury',
          original =>
            function (this: ShardLog, incarnation, clock): number {
              const taken = original.call(this, incarnation, clock)
              const [first, second] = taken === 0 ? [] : this.live(incarnation, 0)
              if (first === undefined || second === undefined) return taken
              lost.getOrInsert(this, new Set()).add(`${incarnation}:${first.clock}`)
              return taken
            }
        ),
        patch(
          ShardLog.prototype,
          'eachLive',
          original =>
            function (this: ShardLog, incarnation, from, visit): void {
              original.call(
                this,
                incarnation,
                from,
                entry => isLost(this, incarnation, entry.clock) || visit(entry)
              )
            }
        )
      )
    }
  },
  {
    name: 'names-of-another-row',
    breaks: 'a row travels with the field names of another one that has as many',
    seeds: 20,
    plant: () => {
      const first = new WeakMap<ShapeTable, Shape>()
      return patch(
        ShapeTable.prototype,
        'numberOf',
        original =>
          function (this: ShapeTable, shape: Shape): number {
            const other = first.get(this) ?? shape
            first.set(this, other)
            const isLike = other.set === shape.set && other.names.length === shape.names.length
            return original.call(this, isLike ? other : shape)
          }
      )
    }
  },
  {
    name: 'ties-first-come',
    breaks:
      'versions are compared with < alone: of two writes of equal version the one that arrives ' +
      'first stays',
    seeds: 20,
    plant: () =>
      undoAll(
        patch(
          Shard.prototype,
          'write',
          original =>
            function (this: Shard, write: Write, keepLoser = false): boolean {
              return original.call(
                this,
                ties(this, write.key, write.version) ? { ...write, stamp: 0 } : write,
                keepLoser
              )
            }
        ),
        patch(
          Shard.prototype,
          'merge',
          original =>
            function (this: Shard, update: Uint8Array, isFromStore = false): MergeResult {
              let runs: Run[]
              try {
                runs = decodeUpdate(update, limits)
              } catch {
                return original.call(this, update, isFromStore)
              }
              const losing = (entry: Entry): Entry =>
                ties(this, entry.key, entry.version)
                  ? new Entry(
                    entry.key,
                    entry.version,
                    0,
                    entry.row,
                    entry.clears,
                    entry.incarnation,
                    entry.clock
                  )
                  : entry
              return original.call(
                this,
                encodeUpdate(
                  runs.map(run => ({ ...run, entries: run.entries?.map(losing) ?? null }))
                ),
                isFromStore
              )
            }
        )
      )
  },
  {
    name: 'stamps-ignored',
    breaks:
      'of two events of one time the one written later does not win: only versions and dots are ' +
      'compared',
    seeds: 40,
    plant: () =>
      patch(
        Shard.prototype,
        'write',
        original =>
          function (this: Shard, write: Write, keepLoser = false): boolean {
            return original.call(this, { ...write, stamp: write.version }, keepLoser)
          }
      )
  },
  {
    name: 'diff-claims-more',
    breaks: 'a diff covers all clocks up to the full vector and leaves out some of the entries',
    seeds: 20,
    plant: () =>
      patch(
        Shard.prototype,
        'encode',
        original =>
          function (this: Shard, since?: StateVector): Uint8Array {
            const update = original.call(this, since)
            // Whole updates are for stores and checkers, which must see the true state.
            if (since === undefined) return update
            return encodeUpdate(
              decodeUpdate(update, limits).map(run =>
                run.length < 2 ? run : { ...run, entries: null }
              )
            )
          }
      )
  }
]

/** Whether a record has an entry of this version. */
function ties (shard: Shard, key: string, version: number): boolean {
  for (let entry = shard.index.get(key) ?? null; entry !== null; entry = entry.next) {
    if (entry.version === version && (entry.row !== NO_ROW || entry.clears)) return true
  }
  return false
}
