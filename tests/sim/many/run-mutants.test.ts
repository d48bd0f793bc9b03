/**
 * The simulation finds planted bugs: a quick one here, more with `npm run test:real`
 * (run-mutants.long.ts), and all of them with `npm run sim -- --mutants`.
 */
import test from 'ava'
import { MUTANTS } from '../../../sim/mutants/mutants.js'
import { areFound } from '../planted.js'

areFound(['memory-counts-as-store'])

test('at least ten planted bugs exist, each with its own name and a stated number of seeds', t => {
  t.true(MUTANTS.length >= 10)
  t.is(new Set(MUTANTS.map(({ name }) => name)).size, MUTANTS.length)
  for (const { name, seeds } of MUTANTS) t.true(Number.isInteger(seeds) && seeds > 0, name)
})
