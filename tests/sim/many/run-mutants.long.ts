/** The simulation finds planted bugs: a sample of them. */
import test from 'ava'
import { runTask } from '../../../verification/sim/seed-pool.js'
import { mutantNamed } from '../../../verification/sim/mutants.js'

const SAFETY_MS = 20_000
const SAMPLE = ['diff-claims-more', 'cursor-overwritten', 'cursors-joined-by-clocks',
  'lost-hints-unnoticed', 'drain-skipped', 'ready-too-early', 'ready-as-fetched',
  'tombstone-dropped', 'gap-ignored', 'ready-by-silence', 'memory-counts-as-store',
  'phase-unchecked-at-server']

// One after the other: a mutant is in the classes of the whole process while it runs.
for (const name of SAMPLE) {
  test.serial(`${name} is found by a seed that passes without it`, async t => {
    const { seeds, breaks, from = 1 } = mutantNamed(name)
    for (let seed = from; seed < from + seeds; seed++) {
      const found = await runTask({ seed, safetyMs: SAFETY_MS, mutant: name })
      if (found.violation === null) continue
      const { violation } = await runTask({ seed, safetyMs: SAFETY_MS })
      t.is(violation, null, violation?.detail)
      t.log(`seed ${seed}`)
      return
    }
    t.fail(`${seeds} seeds from ${from} on did not find it: ${breaks}`)
  })
}
