/** A walk over the entries of a log, in steps between which the log may change. */
import type { Limits } from '../limits.js'
import type { Entry } from '../record/entry.js'
import type { Steps } from '../steps.js'
import type { LastingLog } from './lasting-log.js'

/** For how many items of a step an entry counts: a tombstone leaves a grave for each name. */
export function weightOfEntry ({ extra, shape }: Entry): number {
  return 1 + (extra?.claims.length ?? 0) + shape.names.length - shape.set
}

/**
 * Visits the live entries that were logged before the walk began.
 * @param visit must not change the log, and ends the walk with false
 * @throws LogError
 */
export function* eachLogged (
  log: LastingLog,
  { maxItemsPerStep }: Limits,
  visit: (entry: Entry) => boolean
): Steps {
  const walk = { left: maxItemsPerStep, goesOn: true }
  for (const [incarnation, end] of [...log.stateVector]) {
    for (let next = 0; next < end && walk.goesOn;) {
      log.current.eachLive(incarnation, next, entry => {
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
