/** A failure of the machine is not blamed on the build. */
import { tmpdir } from 'node:os'
import test from 'ava'
import { assertRoomIn, Mishap, runTool } from '../../chaos/mishap.js'
import { judge } from '../../chaos/scenario.js'
import { alone } from '../../chaos/scenarios/storm.js'

test('a tool that ends with a bad status is a mishap', async t => {
  const args = ['-c', 'echo mended; exit 1']
  await t.throwsAsync(runTool('sh', args), { instanceOf: Mishap, message: /sh, which failed/ })
  t.is(await runTool('sh', args, { goodStatus: 1 }), 'mended\n')
})

test('a disk without room is a mishap that names the fix', t => {
  t.throws(() => assertRoomIn(tmpdir(), Infinity), { instanceOf: Mishap, message: /set TMPDIR/ })
  t.notThrows(() => assertRoomIn(tmpdir(), 0))
})

test('a fault whose tool is missing ends the run without a verdict', async t => {
  t.timeout(120_000)
  const fault = { name: 'toolless', shows: 'nothing', run: () => runTool('no-such-tool', []) }
  await t.throwsAsync(judge(t, alone(fault, { nodes: 2 }), 1), {
    message: 'the suite needs no-such-tool, which is not on the PATH'
  })
})
