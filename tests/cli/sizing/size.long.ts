import test from 'ava'
import { sizeAnswer, sizeText, type SizeAnswer } from '../../../cli/commands/size.js'
import { roundCount } from '../../../cli/flags.js'
import { heapOfStored } from '../../../engine/cold/heap-size.js'
import { millpond } from '../../support/millpond-process.js'

test('a count may end with k, M or B, and has to be whole', t => {
  const count = roundCount('--records', 1)
  t.deepEqual(['7', '1.1k', '100M', '1B'].map(count), [7, 1100, 1e8, 1e9])
  for (const text of ['', '0', '1.5', '-1', '5m', 'k', '1e3', '99999999999B']) {
    t.throws(() => count(text), { message: /^--records / })
  }
})

const FLAGS = {
  ...{ records: 100_000_000, recordBytes: 200, indexes: 0, replicas: 2, regions: 1, writes: 0 },
  ...{ increments: 0, replayWindowDays: 7 },
  ...{ gets: 0, consumerGroups: 0, residentPercent: 100, ramGib: 8, diskGib: 100, networkMbit: 100 }
}

test('with the budget that size names, the fullest node spills nothing (SPEC I15)', t => {
  for (const recordBytes of [20, 200]) {
    const { fullest, settings } = sizeAnswer({ ...FLAGS, recordBytes })
    const held = FLAGS.records * fullest.groups / settings.groups
    t.true(settings.memoryMib * 2 ** 20 * 0.9 > heapOfStored(held, held * recordBytes))
  }
})

test('size does not have the shards of a split cache given as its setting (SPEC I15)', t => {
  t.regex(sizeText(sizeAnswer({ ...FLAGS, records: 1000 })), /^ {2}--shards 64 /m)
  t.regex(sizeText(sizeAnswer({ ...FLAGS, records: 1000, shards: 128 })), /^ {2}--memory-mib /m)
})

test('size ends with status 1 where no cluster is large enough (SPEC I15)', async t => {
  const { status, stdout } = await millpond(t, ['size', '--records', '100B', '--json'])
  t.is(status, 1)
  t.like(JSON.parse(stdout) as SizeAnswer, { fits: false, decidedBy: 'memory' })
})
