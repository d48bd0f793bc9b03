/** The benchmark and the example of the Flink connector run. No speed is asserted. */
import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import test from 'ava'
import { inPlace } from '../../bench/cluster.js'
import { flinkTable, runFlink } from '../../bench/flink/flink.js'

test.serial('a Flink source reads every record, and each lookup finds its own', async t => {
  t.timeout(600_000)
  const report = await runFlink(true)
  t.deepEqual(
    [...report.rates, report.lookupMs.p95].map(it => it > 0),
    [true, true],
    flinkTable(report)
  )
})

test.serial('the example draws the backlog and the age of both slow jobs', async t => {
  t.timeout(600_000)
  const chart = await inPlace(async ({ folder }) => {
    const out = join(folder, 'backlog.svg')
    const args = ['--import=tsx', 'examples/flink/run.ts', '--seconds', '3', '--out', out]
    await promisify(execFile)(process.execPath, args)
    return readFileSync(out, 'utf8')
  })
  t.is(chart.match(/<polyline points="(?:[\d.]+,[\d.]+ ?){2,}"/g)?.length, 4, chart)
})
