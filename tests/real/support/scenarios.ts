/** Scenarios of real processes under faults as tests, each with a seed of its own. */
import test from 'ava'
import { summaryOf, reportText } from '../../../verification/chaos/report-output.js'
import { runScenario, type Scenario } from '../../../verification/chaos/runner.js'
import { pickSeed } from '../../support/ports.js'

export function keepTheirPromises (scenarios: readonly Scenario[]): void {
  for (const scenario of scenarios) {
    test.serial(`${scenario.name}: ${scenario.shows}`, async t => {
      const seed = pickSeed()
      t.log(`repeat with npm run chaos -- --scenario ${scenario.name} --seed ${seed}`)
      const verdict = await runScenario(t, scenario, seed)
      t.deepEqual(
        [...verdict.problems.slice(0, 10), ...verdict.doubts],
        [],
        reportText(summaryOf(verdict))
      )
    })
  }
}
