/** A firehose overwrites its records again and again, and still finds each write that was lost. */
import test from 'ava'
import { checkBursts, type Burst, BLOCKS, Firehose,
  keysOfBlock } from '../../../verification/chaos/load-workloads.js'
import type { Fields } from '../../../engine/base/values.js'
import { UnavailableError } from '../../../engine/errors.js'

const KEY = 'f.s.1.7'
const LOST_ROUND = BLOCKS + 1

/** Writes each record so many times. @param loses whether an acknowledged put is without effect */
async function pour (
  loses: (key: string, fields: Fields, records: Map<string, Fields>) => boolean,
  times = 3,
  mostRefusedMs = Infinity
) {
  const records = new Map<string, Fields>()
  const bursts: Burst[] = []
  const wrong: string[] = []
  const end = new AbortController()
  const firehose = new Firehose({
    name: 'f',
    caches: [{
      getMany: keys => Promise.resolve([...keys].map(key => records.get(key))),
      put (key, fields) {
        if (!loses(key, fields, records)) records.set(key, fields)
        return Promise.resolve()
      }
    }],
    mostRefusedMs,
    ratePerSecond: Infinity,
    mayGoOn: () => Promise.resolve(),
    onDone () {},
    onFailed () {},
    onWrong: mistake => wrong.push(mistake),
    onBurst (burst) {
      if (bursts.push(burst) === times * BLOCKS) end.abort()
      return Promise.resolve()
    }
  })
  await firehose.run(end.signal)
  const blocks = Array.from(
    { length: BLOCKS },
    (_, block) => keysOfBlock('f', block).map(key => records.get(key))
  )
  const judge = () => checkBursts('f', bursts, blocks)
  return { firehose, wrong, judge }
}

const losesOne = (key: string, { round }: Fields): boolean => key === KEY && round === LOST_ROUND

test('where nothing is lost, each write but the last of a record is read back', async t => {
  const { firehose, judge } = await pour(() => false)
  t.deepEqual(await judge(), { problems: [], missed: 0 })
  t.is(firehose.readBack, firehose.calls - BLOCKS * keysOfBlock('f', 0).length)
})

test('one write that was lost long before the end is found', async t => {
  const { judge } = await pour(losesOne)
  const { problems } = await judge()
  t.is(problems.length, 1)
  t.regex(problems[0] ?? '', /f\.s\.1\.7 is stale: it shows round 1; round 17 was submitted/)
})

test('a record shows no write that was refused, and none of another record', async t => {
  const burst = { block: 0, round: 1, submittedMs: 0 } as const
  const { problems } = await checkBursts(
    'f',
    [{ ...burst, answers: ['unchanged', 5, 'unknown'] }],
    [[{ round: 1, record: 0 }, { round: 1, record: 0 }, { round: 1, record: 2 }]]
  )
  t.deepEqual(problems.map(problem => problem.split(' ')[0]), ['f.s.0.0', 'f.s.0.1'])
})

test('a write that reads miss for minutes is a mistake', async t => {
  const judge = (readMs: number) =>
    checkBursts(
      'f',
      [{ block: 0, round: 1, submittedMs: 0, answers: [5] }, {
        block: 0,
        round: 2,
        submittedMs: readMs,
        answers: ['left out']
      }],
      [[{ round: 1, record: 0 }]]
    )
  t.regex((await judge(120_005)).problems.join(), /without round 1, 120000 ms after/)
  t.deepEqual(await judge(9000), { problems: [], missed: 1 })
})

test('a write that is lost after it was read back is found, where the next put failed', async t => {
  const { judge } = await pour((key, fields, records) => {
    if (!losesOne(key, fields)) return false
    records.delete(key)
    throw new UnavailableError('away')
  })
  t.regex((await judge()).problems.join(), /f\.s\.1\.7 is stale: it shows round 0; round 1 /)
})

test('a value that nobody wrote does not pass for a write that was read back', async t => {
  for (const forged of [{ round: 9985 }, { round: LOST_ROUND + 1 }, { record: 8 }]) {
    const { wrong } = await pour((key, fields, records) => {
      records.set(key, losesOne(key, fields) ? { ...fields, ...forged } : fields)
      return true
    })
    t.regex(wrong.join(), /^f\.s\.1\.7 was read as /)
  }
})

test('a put that was refused and took effect is found (SPEC K3)', async t => {
  const { wrong } = await pour((key, fields, records) => {
    if (!losesOne(key, fields)) return false
    records.set(key, fields)
    throw new UnavailableError('away')
  })
  t.regex(wrong.join(), /^f\.s\.1\.7 was read as {"round":17,/)
})

test('a refused put that shows after a second refusal is found (SPEC K3)', async t => {
  const { wrong } = await pour((key, fields, records) => {
    if (key !== KEY || fields['round'] === 1) return false
    if (fields['round'] === LOST_ROUND + BLOCKS) records.set(key, { ...fields, round: LOST_ROUND })
    throw new UnavailableError('away')
  }, 4)
  t.regex(wrong.join(), /"round":17,.* the put of round 17 was refused/)
})

test('a younger write does not excuse reads that miss an old one', async t => {
  const { problems } = await checkBursts(
    'f',
    [{ block: 0, round: 1, submittedMs: 0, answers: [5] }, {
      block: 0,
      round: 2,
      submittedMs: 100_000,
      answers: [5]
    }, { block: 0, round: 3, submittedMs: 105_000, answers: ['left out'] }, {
      block: 0,
      round: 4,
      submittedMs: 110_000,
      answers: ['left out']
    }],
    [[{ round: 2, record: 0 }]]
  )
  t.is(problems.length, 1)
  t.regex(problems.join(), /without round 1,/)
})

test('the age of a missed write counts until the read began', async t => {
  const burst = { block: 0 } as const
  const { problems } = await checkBursts(
    'f',
    [{ ...burst, round: 1, submittedMs: 0, answers: [5] }, {
      ...burst,
      round: 2,
      readMs: 1000,
      submittedMs: 90_000,
      answers: ['left out']
    }],
    [[{ round: 1, record: 0 }]]
  )
  t.deepEqual(problems, [])
})

test('a connection that is refused for good is a mistake, although it loses nothing', async t => {
  const refuses = (): never => {
    throw new UnavailableError('no holder')
  }
  t.regex((await pour(refuses, 1, 0)).wrong.join(), /0 of f had no put acknowledged/)
  t.deepEqual((await pour(() => false, 1, 0)).wrong, [])
})

test('a cluster that has settled may not refuse one record of a thousand', async t => {
  const { firehose } = await pour(key => {
    if (key.endsWith('.7')) throw new UnavailableError('no holder')
    return false
  }, 1)
  t.regex((await firehose.writeOnceMore()).join(), /^connection 0 of f cannot write: .*no holder/)
  t.deepEqual(await (await pour(() => false, 1)).firehose.writeOnceMore(), [])
})
