/** Programs of others under simulated faults (millpond/sim): what they break is found. */
import test from 'ava'
import { simulate, SimulationError, type SimulatedProcess } from '../../verification/sim/index.js'

/** Writes each record once, until the faults are over. */
async function write ({ cache, random, sleep, isOver }: SimulatedProcess): Promise<void> {
  while (!isOver()) {
    await cache.put(`k${random.uint32()}`, { n: random.int(1, 1000) })
    await sleep(20)
  }
}

test('a consumer that commits before it has done its work is found within ten seeds', async t => {
  const database = new Map<string, unknown>()
  const simulated = (from: number, seeds: number): Promise<void> =>
    simulate({
      from,
      seeds,
      begin: () => database.clear(),
      programs: {
        writer: write,
        copier: async ({ cache, sleep }) => {
          for await (const batch of cache.consume({ group: 'copier' })) {
            await batch.commit()
            await sleep(50)
            for (const { key, fields } of batch.changes) database.set(key, fields['n'])
          }
        }
      },
      check: records =>
        [...records.keys()].find(key => database.get(key) !== records.get(key)?.['n'])
    })
  const error = await t.throwsAsync(simulated(1, 10), { instanceOf: SimulationError })
  const { seed, problem, message } = error
  t.log(`seed ${seed}`)
  t.regex(message, new RegExp(`repeat with { from: ${seed}, seeds: 1 }`))
  t.is((await t.throwsAsync<SimulationError>(simulated(seed, 1)))?.problem, problem)
})

test('a program that throws an error of its own ends the run', async t => {
  await t.throwsAsync(
    simulate({
      seeds: 1,
      programs: { reader: () => Promise.reject(new RangeError('too far')) },
      check: () => undefined
    }),
    { instanceOf: SimulationError, message: /reader must not throw: too far/ }
  )
})

test('a run that could prove nothing is refused', async t => {
  const nothing = { programs: {}, check: () => undefined }
  for (
    const options of [{ seeds: 0 }, { seeds: NaN }, { from: -1 }, { nodes: 0 }, { replicas: 4 }, {
      faultsMs: 0
    }, { seed: 7 }]
  ) {
    const [name = ''] = Object.keys(options)
    await t.throwsAsync(simulate({ ...nothing, ...options }), {
      instanceOf: TypeError,
      message: new RegExp(`^${name} `)
    })
  }
})
