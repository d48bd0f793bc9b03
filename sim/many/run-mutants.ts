/** Runs seeds with each mutant until one of them fails, and lists the mutants that survive. */
import type { Mutant } from '../mutants/mutant.js'
import { MUTANTS } from '../mutants/mutants.js'
import { forEachConcurrently, SeedPool } from './seed-pool.js'

export interface MutantsOptions {
  /** The seed to begin with. Default: that of each mutant. */
  readonly from: number | undefined
  readonly safetyMs: number
  /** The mutants to run, by name; default: all. */
  readonly names: readonly string[]
  /** How many run at a time. */
  readonly jobs: number
}

/**
 * @returns whether each mutant was found within its number of seeds, by a seed that passes without
 *   it
 */
export async function runMutants (
  { from: first, safetyMs, names, jobs }: MutantsOptions
): Promise<boolean> {
  const chosen = MUTANTS.filter(({ name }) => names.length === 0 || names.includes(name))
  const survivors: string[] = []
  const pool = new SeedPool(Math.max(1, Math.min(jobs, chosen.length)))
  /** Whether seeds pass without a mutant. */
  const sound = new Map<number, Promise<boolean>>()
  const isSound = (seed: number): Promise<boolean> => {
    let answer = sound.get(seed)
    if (answer === undefined) {
      answer = pool.run({ seed, safetyMs }).then(({ violation }) => violation === null)
      sound.set(seed, answer)
    }
    return answer
  }
  const find = async ({ name, breaks, seeds, from = 1 }: Mutant): Promise<void> => {
    const begin = first ?? from
    const startedMs = performance.now()
    const took = (): string => `${((performance.now() - startedMs) / 1000).toFixed(0)} s`
    for (let seed = begin; seed < begin + seeds; seed++) {
      const { violation } = await pool.run({ seed, safetyMs, mutant: name })
      if (violation === null) continue
      if (await isSound(seed)) {
        console.log(
          `found    ${name.padEnd(28)} seed ${seed}, ${
            seed - begin + 1
          } of at most ${seeds} (${took()}): ${violation.invariant}: ${
            violation.detail.slice(0, 160)
          }`
        )
        return
      }
      console.log(`seed ${seed} fails without a mutant as well, so it does not count`)
    }
    survivors.push(name)
    console.log(`SURVIVED ${name.padEnd(28)} ${seeds} seeds (${took()}): ${breaks}`)
  }
  try {
    await forEachConcurrently(pool.size, chosen, find)
  } finally {
    pool.close()
  }
  console.log(
    survivors.length === 0 ? `${chosen.length} mutants found` : `SURVIVED: ${survivors.join(', ')}`
  )
  return survivors.length === 0 && chosen.length > 0
}
