import test from 'ava'
import type { SizeAnswer } from '../../../cli/commands/setup/size.js'
import { roundCount } from '../../../cli/flags.js'
import { millpond } from '../../support/millpond-process.js'

test('a count may end with k, M or B, and has to be whole', t => {
  const count = roundCount('--records', 1)
  t.deepEqual(['7', '1.1k', '100M', '1B'].map(count), [7, 1100, 1e8, 1e9])
  for (const text of ['', '0', '1.5', '-1', '5m', 'k', '1e3', '99999999999B']) {
    t.throws(() => count(text), { message: /^--records / })
  }
})

test('size ends with status 1 where no cluster is large enough (SPEC I15)', async t => {
  const { status, stdout } = await millpond(t, ['size', '--records', '100B', '--json'])
  t.is(status, 1)
  t.like(JSON.parse(stdout) as SizeAnswer, { fits: false, decidedBy: 'memory' })
})
