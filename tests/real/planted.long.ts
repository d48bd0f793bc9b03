/** Bugs that are planted in the nodes of a real cluster: the chaos suite finds them. */
import { extname } from 'node:path'
import test from 'ava'
import { runScenario } from '../../verification/chaos/runner.js'
import { schedule } from '../../verification/chaos/scenarios-storm.js'

/** The bug, and the words in which the verdict tells of it. */
const BUGS: ReadonlyArray<readonly [bug: string, told: RegExp]> = [
  ['last-bound-wins', /lacks operation|received .* in m(?:ax|in) /],
  ['cursor-skips', /never received|has not seen/]
]

for (const [bug, told] of BUGS) {
  test.serial(`${bug} is found in a cluster of real processes`, async t => {
    const module = new URL(`../support/plant${extname(import.meta.filename)}`, import.meta.url)
    module.searchParams.set('bug', bug)
    const { problems } = await runScenario(t, { ...schedule, imports: [module.href] }, 1)
    t.true(problems.some(({ what }) => told.test(what)), JSON.stringify(problems.slice(0, 5)))
  })
}
