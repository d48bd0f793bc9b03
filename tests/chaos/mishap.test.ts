/** A failure of the machine is not blamed on the build. */
import test from 'ava'
import { HarnessError, runTool, watchFreeSpace } from '../../verification/chaos/scope.js'
import { runScenario } from '../../verification/chaos/runner.js'
import { singleFault } from '../../verification/chaos/scenarios-storm.js'
import { waitFor } from '../../verification/testing/support.js'

test('a tool that ends with a bad status is a mishap', async t => {
  const args = ['-c', 'echo mended; exit 1']
  await t.throwsAsync(runTool('sh', args), {
    instanceOf: HarnessError,
    message: /sh, which failed/
  })
  t.is(await runTool('sh', args, { goodStatus: 1 }), 'mended\n')
})

test('a disk that had no room for a moment is a mishap that names the fix', async t => {
  const looks = [1000, 1000, 0]
  const assertCapacity = watchFreeSpace(t, () => looks.shift() ?? 1000)
  t.notThrows(assertCapacity)
  await waitFor(() => looks.length === 0, 'the next look')
  t.throws(assertCapacity, { instanceOf: HarnessError, message: /had 0 MiB free.*set TMPDIR/ })
})

test('a fault whose tool is missing ends the run without a verdict', async t => {
  t.timeout(120_000)
  const fault = { name: 'toolless', shows: 'nothing', run: () => runTool('no-such-tool', []) }
  await t.throwsAsync(runScenario(t, singleFault(fault, { nodes: 2 }), 1), {
    message: 'the suite needs no-such-tool, which is not on the PATH'
  })
})
