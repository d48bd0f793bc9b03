/**
 * The command line of the simulation.
 *
 *   npm run sim -- --seeds 300 [--from N]     many seeds; every 50th must repeat exactly
 *   npm run sim -- --seed N [--trace]         one seed, optionally with all its events
 *   npm run sim -- --seed N --faults 1,4      one seed with only some of its faults
 *   npm run sim -- --mutants [--only A,B]     planted bugs, each of which must be found
 *
 * Seeds run in parallel on all processors, or on as many as --jobs says.
 */
import { availableParallelism } from 'node:os'
import { parseArgs } from 'node:util'
import { runMutants, runMany, runOne, wholeNumber, UsageError } from './run-commands.js'
import { FIRST_COLD_SEED } from './plan-swarm.js'

const USAGE =
  `usage: npm run sim -- [--seeds N] [--from N] [--ms N] [--jobs N] [--keep-going] [--no-shrink]
                          [--coverage] [--cold]
       npm run sim -- --seed N [--ms N] [--faults LIST] [--trace]
       npm run sim -- --mutants [--only A,B] [--from N] [--jobs N]`

const DEFAULT_SAFETY_MS = 20_000

try {
  const { values } = parseArgs({
    options: {
      seeds: { type: 'string' },
      from: { type: 'string' },
      seed: { type: 'string' },
      ms: { type: 'string' },
      faults: { type: 'string' },
      trace: { type: 'boolean' },
      coverage: { type: 'boolean' },
      cold: { type: 'boolean' },
      jobs: { type: 'string' },
      'keep-going': { type: 'boolean' },
      'no-shrink': { type: 'boolean' },
      mutants: { type: 'boolean' },
      only: { type: 'string' },
      help: { type: 'boolean', short: 'h' }
    }
  })
  const safetyMs = wholeNumber('--ms', values.ms, DEFAULT_SAFETY_MS)
  const jobs = wholeNumber('--jobs', values.jobs, availableParallelism())
  if (values.help === true) console.log(USAGE)
  else if (values.mutants === true) {
    process.exitCode = await runMutants({
        from: values.from === undefined ? undefined : wholeNumber('--from', values.from, 1),
        safetyMs,
        names: values.only?.split(',') ?? [],
        jobs
      })
      ? 0
      : 1
  } else if (values.seed !== undefined) {
    const faults = values.faults === undefined
      ? undefined
      : values.faults.split(',').filter(text => text !== '').map(text =>
        wholeNumber('--faults', text, 0)
      )
    process.exitCode = await runOne({
        seed: wholeNumber('--seed', values.seed, 0),
        safetyMs,
        faults,
        trace: values.trace === true
      })
      ? 0
      : 1
  } else {
    process.exitCode = await runMany({
        seeds: wholeNumber('--seeds', values.seeds, 100),
        from: wholeNumber('--from', values.from, values.cold === true ? FIRST_COLD_SEED : 1),
        safetyMs,
        keepGoing: values['keep-going'] === true,
        shrinks: values['no-shrink'] !== true,
        coverage: values.coverage === true,
        jobs
      })
      ? 0
      : 1
  }
} catch (error) {
  if (
    !(error instanceof UsageError) &&
    (error as { code?: unknown }).code !== 'ERR_PARSE_ARGS_UNKNOWN_OPTION'
  ) throw error
  console.error(`${(error as Error).message}\n${USAGE}`)
  process.exitCode = 2
}
