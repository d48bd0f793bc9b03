/** `millpond chaos` as a user runs it: its list, and runs that are ended early. */
import { mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { startMillpond } from '../../verification/chaos/cluster-nodes.js'
import { waitFor } from '../../verification/testing/support.js'
import { output, parseLines } from '../support/millpond-process.js'

test('a run outlives the reader of its progress, and leaves no earlier verdict', async t => {
  const folder = await mkdtemp(join(tmpdir(), 'millpond-report-'))
  t.teardown(() => rm(folder, { recursive: true, force: true }))
  await writeFile(join(folder, 'report.txt'), 'held')
  await writeFile(join(folder, 'events.log'), '0 run: begins at noon')
  const args = ['chaos', '--scenario', 'join-beside-silence', '--report', folder]
  const run = startMillpond(t, args, [], ['env', `TMPDIR=${folder}`])
  run.child.stderr.destroy()
  const hasBegun = async () => (await readdir(folder)).join().includes('millpond-chaos-')
  await waitFor(hasBegun, 'the cluster to start', 120_000)
  t.false((await readdir(folder)).includes('events.log'))
  t.is((await run.end('SIGINT')).status, 2)
  t.notRegex((await readdir(folder)).join(), /report|millpond/)
})

test('a run whose terminal is closed leaves nothing, however many signals come', async t => {
  const folder = await mkdtemp(join(tmpdir(), 'millpond-report-'))
  t.teardown(() => rm(folder, { recursive: true, force: true }))
  const args = ['chaos', '--scenario', 'full-and-killed']
  const run = startMillpond(t, args, [], ['env', `TMPDIR=${folder}`])
  await waitFor(() => /^(?:a disk of|no disk)/m.test(run.stderr), 'the disk to be made', 120_000)
  await waitFor(() => !run.child.kill('SIGHUP'), 'the run to end', 120_000)
  t.notRegex((await readdir(folder)).join(), /millpond-(?:disk|chaos)/)
})

test('the scenarios are listed, each with the promise that it tests', async t => {
  const listed = parseLines<{ name: string, shows: string }>(await output(t, ['chaos', '--list']))
  t.true(listed.length > 30)
  t.is(new Set(listed.map(({ name }) => name)).size, listed.length)
  for (const { name, shows } of listed) t.regex(`${name}: ${shows}`, /^[a-z0-9-]+: .{20,}/)
})
