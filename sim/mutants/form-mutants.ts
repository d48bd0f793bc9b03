/** Planted bugs of the form: an update or a block has more, less or other than its shard. */
import type { StateVector } from '../../engine/base/state-vector.js'
import { ShardFold, type FoldStep } from '../../engine/blocks/fold.js'
import { IncomingDiff } from '../../engine/blocks/transfer.js'
import { ShardLog } from '../../engine/log/log.js'
import type { Run } from '../../engine/log/run.js'
import { Entry } from '../../engine/record/entry.js'
import { ShapeTable } from '../../engine/row/shape-table.js'
import type { Shape } from '../../engine/row/shape.js'
import { patch, type Undo } from '../patch.js'
import { all, type Mutant } from './mutant.js'

export const FORM_MUTANTS: readonly Mutant[] = [
  {
    name: 'lost-fields-exported',
    breaks: 'an entry leaves its shard with the fields that it has lost there',
    seeds: 40,
    plant: () => exporting((live, appended) => live.map(each => appended.get(each.clock) ?? each))
  },
  {
    name: 'dead-run-taken-for-live',
    breaks: 'the superseded entry before a live one leaves its shard as a live one',
    seeds: 40,
    plant: () =>
      exporting((live, appended) =>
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
      const began = new WeakMap<ShardFold, StateVector>()
      const stepping: ShardFold[] = []
      return all(
        patch(ShardFold.prototype, 'step', original =>
          function (this: ShardFold): FoldStep {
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

/** @param choose is given the live entries of an incarnation, and by clock all as they came */
function exporting (
  choose: (live: readonly Entry[], appended: ReadonlyMap<number, Entry>) => Entry[]
): Undo {
  const logs = new WeakMap<ShardLog, Map<number, Map<number, Entry>>>()
  const appendedTo = (log: ShardLog, incarnation: number): Map<number, Entry> => {
    const lives = logs.get(log) ?? new Map<number, Map<number, Entry>>()
    const appended = lives.get(incarnation) ?? new Map<number, Entry>()
    logs.set(log, lives.set(incarnation, appended))
    return appended
  }
  return all(
    patch(ShardLog.prototype, 'append', original =>
      function (this: ShardLog, runs): void {
        for (const { incarnation, clock, entries } of runs) {
          entries?.forEach(({ key, version, stamp, row, clears, extra, hasClaims }, i) => {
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
