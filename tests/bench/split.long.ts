import test from 'ava'
import { runSplitBench, splitTable } from '../../bench/split/split.js'

test('the benchmark of a split writes before it and through it (SPEC R69)', async t => {
  const report = await runSplitBench(true)
  t.true(report.quiet.writes > 0 && report.splitting.writes > 0, splitTable(report))
  t.is(report.splitting.failed + report.merging.failed, 0)
})
