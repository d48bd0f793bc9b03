/** `millpond chaos` as a user runs it: a minute of faults, its verdict and its report. */
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import type { Summary } from '../../verification/chaos/report-output.js'
import { millpond, parseLines } from '../support/millpond-process.js'

test('a cluster with TLS and least privilege holds under faults (SPEC N5)', async t => {
  t.timeout(240_000)
  const folder = await mkdtemp(join(tmpdir(), 'millpond-report-'))
  t.teardown(() => rm(folder, { recursive: true, force: true }))
  const args = ['--scenario', 'schedule', '--seed', '3', '--report', folder, '--json', '--secure']
  // A broken promise ends the command with 1, and is reported on standard output.
  const { status, stdout, stderr } = await millpond(t, ['chaos', ...args])
  const [summary] = parseLines<Summary>(stdout)
  t.deepEqual(summary?.problems, [], `${stderr}${stdout}`)
  t.is(status, 0)
  t.regex(stderr, /^\d+:\d\d, [\d,]+ writes: disk-lost$/m, 'each fault is told when it begins')
  t.like(summary, { outcome: 'held', scenario: 'schedule', seed: 3 })
  t.true((summary?.comparedCursors ?? 0) > 0)
  t.deepEqual(summary?.faultKinds.map(({ kind, times }) => [kind, times]), [['node-killed', 1], [
    'server-killed',
    1
  ], ['node-still-briefly', 1], ['disk-lost', 1], ['link-reset', 1], ['node-stopped', 1]])
  t.true((summary?.crew[0]?.calls ?? 0) > 1000)
  const page = await readFile(join(folder, 'report.html'), 'utf8')
  t.true(page.includes('<svg') && page.includes('node-killed'))
  t.notRegex(page, /(?:src|href)=|url\(|@import/, 'it asks for nothing else')
})
