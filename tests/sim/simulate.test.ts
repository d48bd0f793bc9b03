/** A simulation of programs (millpond/sim) passes only when it has put them to the test. */
import test from 'ava'
import { OutcomeUnknownError, UnavailableError } from '../../engine/errors.js'
import { simulate, SimulationError, type SimulatedProcess,
  type SimulationOptions } from '../../verification/sim/index.js'

async function writer ({ cache, random, sleep, isOver }: SimulatedProcess): Promise<void> {
  while (!isOver()) {
    await cache.put(`k${random.uint32()}`, { n: 1 })
    await sleep(100)
  }
}

const briefly = (options: Partial<SimulationOptions>): Promise<void> =>
  simulate({
    seeds: 1,
    nodes: 1,
    faultsMs: 3000,
    programs: { writer },
    check: () => undefined,
    ...options
  })

test.serial('every seed kills each program after it has begun', async t => {
  for (let from = 1; from <= 4; from++) {
    const incarnations = { a: new Set<number>(), b: new Set<number>() }
    const noting = (seen: Set<number>) => (process: SimulatedProcess) => {
      seen.add(process.life)
      return writer(process)
    }
    await briefly({ from, programs: { a: noting(incarnations.a), b: noting(incarnations.b) } })
    t.true(incarnations.a.size > 1 && incarnations.b.size > 1, `seed ${from}`)
  }
})

test.serial('a program that is refused for good ends the run', async t => {
  const refused = async ({ cache }: SimulatedProcess): Promise<void> => {
    await cache.put('x'.repeat(100_000), { n: 1 })
  }
  await t.throwsAsync(briefly({ programs: { refused } }), {
    instanceOf: SimulationError,
    message: /refused must not throw: .*LIMIT_EXCEEDED/
  })
})

test.serial('a program that fails by a fault is started again', async t => {
  const errors = [new UnavailableError('away'), new OutcomeUnknownError('k', new Error('lost'))]
  const unlucky = (process: SimulatedProcess): Promise<void> => {
    const error = errors.pop()
    return error === undefined ? writer(process) : Promise.reject(error)
  }
  await t.notThrowsAsync(briefly({ programs: { unlucky } }))
})

test.serial('a program that never gets past a real timer is named', async t => {
  const late = async (process: SimulatedProcess): Promise<void> => {
    await new Promise(resolve => setTimeout(resolve, 600_000).unref())
    await writer(process)
  }
  await t.throwsAsync(briefly({ programs: { writer, late } }), {
    instanceOf: SimulationError,
    message: /late never used its cache/
  })
})

test.serial('a run without programs is refused', async t => {
  await t.throwsAsync(briefly({ programs: {} }), { instanceOf: TypeError, message: /^programs / })
})

test.serial('a check that throws or rejects fails with its seed', async t => {
  const throws = (): never => {
    throw new Error('not equal')
  }
  for (const check of [throws, () => Promise.resolve().then(throws)]) {
    await t.throwsAsync(briefly({ from: 3, check }), {
      instanceOf: SimulationError,
      message: /^seed 3: the check threw .*not equal/
    })
  }
})

test.serial('a promise that is broken seconds after the faults is found', async t => {
  const late = async (process: SimulatedProcess): Promise<void> => {
    await writer(process)
    await process.sleep(8000)
    await process.cache.put('wrong', { n: 1 })
  }
  await t.throwsAsync(
    briefly({ programs: { late }, check: records => records.has('wrong') ? 'it is' : undefined }),
    { message: /^seed 1: it is/ }
  )
})

test.serial('a run does not pass where nothing is written, or the writing has no end', async t => {
  const reader = async ({ cache }: SimulatedProcess): Promise<void> => {
    await cache.get('k')
  }
  await t.throwsAsync(briefly({ programs: { reader } }), { message: /no program wrote/ })
  const endless = (process: SimulatedProcess) => writer({ ...process, isOver: () => false })
  await t.throwsAsync(briefly({ programs: { endless } }), { message: /must stop when isOver/ })
})

test.serial('begin is awaited, and wrong functions and names are refused', async t => {
  await t.throwsAsync(briefly({ begin: () => Promise.reject(new Error('no')) }), { message: 'no' })
  for (
    const options of [{ check: undefined }, { check: () => null }, { programs: { node1: writer } }]
  ) {
    await t.throwsAsync(briefly(options as Partial<SimulationOptions>), {
      instanceOf: TypeError,
      message: /^(?:check|programs) of simulate /
    })
  }
})

test.serial('records that expire after the faults are no mistake of their writer', async t => {
  const expiring = async ({ cache }: SimulatedProcess): Promise<void> => {
    await Promise.all(
      Array.from({ length: 90 }, (_, i) => cache.put(`k${i}`, { i }, { ttlMs: 1000 * (i + 1) }))
    )
  }
  await t.notThrowsAsync(briefly({ programs: { expiring } }))
})

test.serial('a slow program is waited for, and is named where its time was too short', async t => {
  const slow = async ({ cache, sleep }: SimulatedProcess): Promise<void> => {
    await cache.get('k')
    for (let step = 0; step < 40; step++) await sleep(1000)
    await cache.put('done', { n: 1 })
  }
  const options: SimulationOptions = {
    programs: { slow },
    check: records => records.has('done') ? undefined : 'not done'
  }
  await t.notThrowsAsync(briefly(options))
  await t.throwsAsync(briefly({ ...options, settleMs: 20_000 }), {
    message: /not done; .*settleMs.* slow is still running/
  })
})

test.serial('a program that fails for ever, or lets no time pass, ends the run', async t => {
  const failing = () => Promise.reject(new UnavailableError('away'))
  await t.throwsAsync(briefly({ programs: { writer, failing } }), {
    message: /failing is still failing with UNAVAILABLE/
  })
  const spinning = async ({ cache, isOver }: SimulatedProcess): Promise<void> => {
    while (!isOver()) await cache.flush()
  }
  await t.throwsAsync(briefly({ programs: { spinning } }), { message: /loop of flush/ })
})

test.serial('settleMs is waited for in full, so that records expire before the check', async t => {
  const expiring = ({ cache }: SimulatedProcess) => cache.put('k', { n: 1 }, { ttlMs: 60_000 })
  const check: SimulationOptions['check'] = records => [...records.keys()][0]
  await t.notThrowsAsync(briefly({ programs: { expiring }, check, settleMs: 70_000 }))
})
