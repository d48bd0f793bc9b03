/** Walking the log in steps. The log may change between two steps. */
import type { Limits } from '../limits.js'
import { weightOfFieldState } from '../record/claim-places.js'
import type { Entry } from '../record/entry.js'
import type { Steps } from '../steps.js'
import type { ShardLog, VisitEntry } from './log.js'

/**
 * How many items of a step an entry counts as. A tombstone counts once more for each field, because
 * each leaves a compacted tombstone.
 */
export function weightOfEntry ({ extra, shape }: Entry): number {
  const fieldStates = extra?.fieldStates.reduce((sum, fieldState) => sum + weightOfFieldState(fieldState), 0) ?? 0
  return 1 + fieldStates + shape.names.length - shape.set
}

/**
 * Visits the live entries that were logged before the walk began.
 * @param which 'objects' leaves out packed records, which have no tombstones
 */
export function* eachLogged (
  log: ShardLog,
  { maxItemsPerStep }: Limits,
  visit: VisitEntry,
  which: 'all' | 'objects' = 'all'
): Steps {
  const walk = { left: maxItemsPerStep, goesOn: true }
  for (const [incarnation, end] of [...log.stateVector]) {
    for (let next = 0; next < end && walk.goesOn;) {
      log[which === 'all' ? 'eachLive' : 'eachObject'](incarnation, next, entry => {
        if (entry.clock >= end) return false
        next = entry.clock + 1
        walk.left -= weightOfEntry(entry)
        walk.goesOn = visit(entry)
        return walk.goesOn && walk.left > 0
      })
      if (walk.left > 0) break
      walk.left = maxItemsPerStep
      yield
    }
  }
}
