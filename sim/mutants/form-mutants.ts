/** Planted bugs in encoding: an update or a block differs from the contents of its shard. */
import type { StateVector } from '../../engine/base/state-vector.js'
import { ShardCompaction, type CompactionStep } from '../../engine/blocks/fold.js'
import { IncomingDiff } from '../../engine/blocks/transfer.js'
import { ShardLog } from '../../engine/log/log.js'
import type { Run } from '../../engine/log/run.js'
import { Entry } from '../../engine/record/entry.js'
import { ShapeTable } from '../../engine/row/shape-table.js'
import type { Shape } from '../../engine/row/shape.js'
import { patch, type Undo } from '../patch.js'
import { undoAll, type Mutant } from './mutant.js'

export const ENCODING_MUTANTS: readonly Mutant[] = [
  {
    name: 'lost-fields-exported',
    breaks: 'an entry leaves its shard with the fields that it has lost there',
    seeds: 40,
    plant: () => patchExports((live, appended) => live.map(each => appended.get(each.clock) ?? each))
  },
  {
    name: 'dead-run-taken-for-live',
    breaks: 'the superseded entry before a live one leaves its shard as a live one',
    seeds: 40,
    plant: () =>
      patchExports((live, appended) =>
        live.flatMap((entry, i) => {
          const isBehindDead = (live[i - 1]?.clock ?? Infinity) < entry.clock - 1
          const dead = isBehindDead ? appended.get(entry.clock - 1) : undefined
          return dead === undefined ? [entry] : [dead, entry]
        })
      )
  },
  {
    name: 'shape-of-another-container',
    breaks: 'a row keeps the number that its shape had in the first message',
    seeds: 20,
    plant: () => {
      const numbers = new Map<string, number>()
      return patch(
        ShapeTable.prototype,
        'numberOf',
        original =>
          function (this: ShapeTable, shape: Shape): number {
            const number = numbers.get(shape.text) ?? original.call(this, shape)
            numbers.set(shape.text, number)
            return number
          }
      )
    }
  },
  {
    name: 'transfer-loses-a-run',
    breaks: 'of a diff that came in blocks, the first live entries count as superseded',
    seeds: 40,
    from: 4,
    plant: () =>
      patch(
        IncomingDiff.prototype,
        'runs',
        original =>
          function (this: IncomingDiff, known: StateVector): Run[] {
            const runs = original.call(this, known)
            const lost = runs.find(({ entries }) => entries !== null)
            return runs.map(run => run === lost ? { ...run, entries: null } : run)
          }
      )
  },
  {
    name: 'late-blocks-empty',
    breaks: 'a fold leaves out the entries that were logged while it was under way',
    seeds: 40,
    from: 8,
    plant: () => {
      const began = new WeakMap<ShardCompaction, StateVector>()
      const stepping: ShardCompaction[] = []
      return undoAll(
        patch(ShardCompaction.prototype, 'step', original =>
          function (this: ShardCompaction): CompactionStep {
            stepping.push(this)
            try {
              return original.call(this)
            } finally {
              stepping.pop()
            }
          }),
        patch(
          ShardLog.prototype,
          'eachLive',
          original =>
            function (this: ShardLog, incarnation, clock, visit): void {
              const [fold] = stepping
              if (fold !== undefined && !began.has(fold)) began.set(fold, new Map(this.stateVector))
              const end = fold === undefined ? Infinity : began.get(fold)?.get(incarnation) ?? 0
              if (clock < end) original.call(this, incarnation, clock, visit)
            }
        )
      )
    }
  }
]

/**
 * Changes which entries a log exports.
 * @param choose gets the live entries of an incarnation, and all its entries as they were appended,
 *   by clock
 */
function patchExports (
  choose: (live: readonly Entry[], appended: ReadonlyMap<number, Entry>) => Entry[]
): Undo {
  const logs = new WeakMap<ShardLog, Map<number, Map<number, Entry>>>()
  const appendedTo = (log: ShardLog, incarnation: number): Map<number, Entry> => {
    const incarnations = logs.get(log) ?? new Map<number, Map<number, Entry>>()
    const appended = incarnations.get(incarnation) ?? new Map<number, Entry>()
    logs.set(log, incarnations.set(incarnation, appended))
    return appended
  }
  return undoAll(
    patch(ShardLog.prototype, 'append', original =>
      function (this: ShardLog, runs): void {
        for (const { incarnation, clock, entries } of runs) {
          entries?.forEach(({ key, version, stamp, row, clears, extra, hasFieldStates: hasClaims }, i) => {
            const copy = new Entry(key, version, stamp, row, clears, incarnation, clock + i, extra)
            if (!hasClaims) appendedTo(this, incarnation).set(clock + i, copy)
          })
        }
        original.call(this, runs)
      }),
    patch(
      ShardLog.prototype,
      'live',
      original =>
        function (this: ShardLog, incarnation, clock): Entry[] {
          return choose(original.call(this, incarnation, clock), appendedTo(this, incarnation))
        }
    )
  )
}
