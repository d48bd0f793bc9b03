/** The benchmarks of the form and of storage run, and give numbers. No speed is asserted. */
import test from 'ava'
import { runForm } from '../../bench/form/form.js'
import { runStorage } from '../../bench/storage/storage.js'

test.serial('the form beside itself takes as many bytes under each load', async t => {
  const { costs } = await runForm(true)
  const bytes = costs.filter(({ name }) => name.endsWith('wireBytes'))
  t.deepEqual(bytes.map(({ ratio }) => ratio), [1, 1, 1])
})

test.serial('the benchmark of storage counts the write-ahead log as well as the file', async t => {
  const { targets } = await runStorage(true, '')
  const amplified = targets.filter(({ name }) => name.endsWith('amplification'))
  t.deepEqual(amplified.map(({ value }) => value > 1.5), [true, true, true, true])
  t.true(targets.every(({ value }) => Number.isFinite(value)))
})
