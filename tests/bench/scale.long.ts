/** The benchmark of a large node runs on real servers, at a tiny size. No speed is asserted. */
import test from 'ava'
import { runScale, scaleTable } from '../../bench/scale/scale.js'

test.serial('a node is measured with its records in memory', async t => {
  const report = await runScale({ quick: true, only: 'memory' }, () => {})
  const [{ memory }, text] = [report.parts, scaleTable(report)]
  t.true(report.pass, text)
  t.true(memory?.phases.every(({ perSecond, stallMs }) => perSecond > 0 && stallMs >= 0), text)
})

test.serial('a node is measured with its records on disk', async t => {
  const report = await runScale({ quick: true, only: 'cold' }, () => {})
  const [{ cold }, text] = [report.parts, scaleTable(report)]
  t.true(report.pass, text)
  t.true(cold?.phases.some(({ coldShards }) => coldShards > 0), text)
  for (const name of ['records read by a new consumer group', 'complete second replicas']) {
    t.true(cold?.targets.find(target => target.name === name)?.pass, text)
  }
})

test('a size that the machine cannot hold is refused', async t => {
  await t.throwsAsync(runScale({ quick: false, only: 'cold', records: 1e15 }, () => {}), {
    message: /needs .* GiB of disk/
  })
})
