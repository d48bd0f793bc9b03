/** A program that neither awaits its writes nor gives `onEvent` still learns that they failed. */
import test from 'ava'
import { Cluster } from '../../verification/chaos/cluster.js'
import { limits } from '../../index.js'
import { keysOf, NEVER_GONE, PATIENT } from './support/patient.js'
import { startPrograms } from './support/programs.js'

const KEYS = keysOf(100)

test('unawaited writes that fail reject flush, and are one warning (SPEC B5)', async t => {
  const cluster = await Cluster.start(t, { nodes: [], clients: [] })
  const [a, b] = await startPrograms(t, cluster, ['a', 'b'], {
    replicas: 2,
    listen: false,
    timing: () => NEVER_GONE
  })
  await a.ask('putUnawaited', KEYS, { ...PATIENT, ack: 'all' })
  t.is(await a.ask('flush'), undefined)

  await b.kill()
  await a.ask('putUnawaited', KEYS, { timeoutMs: 300, ack: 'all' })
  const told = await a.ask('flush')
  t.like(told, { failed: KEYS.length, codes: { WRITE_CONCERN: KEYS.length } })
  t.is(told?.keys.filter(key => KEYS.includes(key)).length, limits.maxFailedKeys)
  t.is(await a.ask('flush'), undefined, 'each failure is told once')
  const warnings = (await a.kill()).split('\n').filter(line => line.includes('MillpondWarning'))
  t.is(warnings.length, 1)
  t.regex(warnings[0] ?? '', /a write of "k\d+" in cache offers failed/)
})
