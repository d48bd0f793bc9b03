/**
 * The list of planted bugs. `npm run test:real` has the simulation find some of them
 * (run-mutants.long.ts), and `npm run sim -- --mutants` all.
 */
import test from 'ava'
import { MUTANTS } from '../../../verification/sim/mutants.js'

test('at least ten planted bugs exist, each with its own name and a stated number of seeds', t => {
  t.true(MUTANTS.length >= 10)
  t.is(new Set(MUTANTS.map(({ name }) => name)).size, MUTANTS.length)
  for (const { name, seeds } of MUTANTS) t.true(Number.isInteger(seeds) && seeds > 0, name)
})
