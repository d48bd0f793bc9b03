/** Planted bugs in the scrub. Only seeds from FIRST_SCRUB_SEED on run it. */
import { Vote } from '../../replication/scrub/vote.js'
import { patch } from '../patch.js'
import { FIRST_SCRUB_SEED } from '../plan/scrub-worlds.js'
import type { Mutant } from './mutant.js'

export const SCRUB_MUTANTS: readonly Mutant[] = [
  {
    name: 'scrub-believes-the-damaged',
    breaks: 'the scrub takes the records of the replica that stands alone',
    seeds: 10,
    from: FIRST_SCRUB_SEED + 1,
    plant: () =>
      patch(Vote.prototype, 'majority', () => ballots => {
        const alone = ballots.find(it => ballots.filter(({ sum }) => sum === it.sum).length === 1)
        return alone === undefined ? null : [alone]
      })
  }
]
