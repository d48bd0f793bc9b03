/** The traces of a run outlive it, and good news in a log is not the detection of a fault. */
import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { Evidence, alertsIn } from '../../../verification/chaos/report-recording.js'

test('the log of a run is kept, and its stores only after a mistake', async t => {
  const run = await mkdtemp(join(tmpdir(), 'millpond-run-'))
  const kept = `${run}.kept`
  for (const folder of [run, kept]) t.teardown(() => rm(folder, { recursive: true, force: true }))
  await writeFile(join(run, 'store'), '')
  const evidence = new Evidence(run, () => 7)
  evidence.note('a', 'one\ntwo\n')
  evidence.noteCall('a call')
  await evidence.keep(kept, true)
  t.is(await readFile(join(kept, 'evidence', 'calls.log'), 'utf8'), 'a call\n')
  t.regex(await readFile(join(kept, 'events.log'), 'utf8'), /\n7 a: one\n7 a: two\n$/)
  t.true((await readdir(join(kept, 'evidence'))).includes('store'))
  await evidence.keep(kept, false)
  t.deepEqual(await readdir(kept), ['events.log'])
  for (const file of [join(kept, 'evidence'), join(kept, 'events.log')]) {
    await writeFile(file, 'of the user')
    await t.throwsAsync(evidence.keep(kept, false), { message: /is not from an earlier run/ })
    t.is(await readFile(file, 'utf8'), 'of the user')
    await rm(file)
  }
})

test('the end of an alert is no alert', t => {
  const logged = (event: object): string => `${JSON.stringify({ level: 'warn', ...event })}\n`
  const good = logged({ connected: true, msg: 'connection' }) + logged({ msg: 'clock-agrees' })
  t.deepEqual(alertsIn(good), [])
  t.deepEqual(alertsIn(good + logged({ connected: false, msg: 'connection' })), ['connection'])
})
