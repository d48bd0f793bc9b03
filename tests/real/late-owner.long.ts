/**
 * An owner stalls with operations in its socket. Another replica takes them, they are taken
 * back, and then the owner goes on and reads its copies: nothing comes back.
 */
import test from 'ava'
import { CHAOS_CACHE, Cluster } from '../../verification/chaos/cluster.js'
import { codesOf } from './support/outcome.js'
import { EVERYWHERE, keysOf, NEVER_GONE, PATIENT, patientClient,
  patientStatus } from './support/patient.js'
import { settled, startPrograms } from './support/programs.js'

/** So many that each node is asked first for some. */
const MAXIMA = keysOf(60)
const SETS = MAXIMA.map(key => `set ${key}`)
/** The default would wait for the stopped owner for as long as it stays in view. */
const BUFFERED = { ...PATIENT, ack: 'buffered' } as const

// An owner that was not taken for gone is ready when it goes on, and refuses nothing for its phase.
for (const [how, timing] of [['is taken for gone', {}], ['stays in view', NEVER_GONE]] as const) {
  test.serial(`a stopped owner that ${how} brings nothing back (SPEC E9, E18)`, async t => {
    const cluster = await Cluster.start(t, { nodes: [], clients: [] })
    const programs = await startPrograms(t, cluster, ['a', 'b'], {
      replicas: 2,
      timing: () => timing
    })
    const [a, b] = programs
    const client = await patientClient(t, cluster, { timing: { requestTimeoutMs: 1000 } })
    const cache = client.cache(CHAOS_CACHE)
    await Promise.all([...MAXIMA, ...SETS].map(async key => {
      await cache.put(key, { price: 1 }, EVERYWHERE)
      await cache.delete(key, EVERYWHERE)
    }))
    await Promise.all(SETS.map(key => cache.addToSet(key, 'tags', 'stays', EVERYWHERE)))
    await settled(programs)

    a.signal('SIGSTOP')
    await Promise.all([
      ...MAXIMA.map(key => cache.raiseTo(key, 'top', 7, BUFFERED)),
      ...SETS.map(key => cache.addToSet(key, 'tags', 'goes', BUFFERED))
    ])
    t.deepEqual(
      await b.ask('get', MAXIMA, PATIENT.timeoutMs),
      MAXIMA.map(() => ({ code: 'done', value: { top: 7 } }))
    )
    // At the other replica itself: no copy of these lies behind the operations in the socket.
    const takenBack = [...await b.ask('delete', MAXIMA, BUFFERED),
      ...await b.ask('remove', SETS, 'goes', BUFFERED)]
    t.deepEqual(codesOf(takenBack), ['done'])
    if (timing !== NEVER_GONE) await settled([b])
    a.signal('SIGCONT')
    await patientStatus(client, 'a') // it has read its copies
    await Promise.all(SETS.map(key => cache.put(key, { price: 2 }, EVERYWHERE)))
    await settled(programs)

    for (const { ask, name } of programs) {
      t.deepEqual(await ask('get', [...MAXIMA, ...SETS], PATIENT.timeoutMs), [
        ...MAXIMA.map(() => ({ code: 'done', value: undefined })),
        ...SETS.map(() => ({ code: 'done', value: { price: 2, tags: ['stays'] } }))
      ], name)
    }
  })
}
