/** All planted bugs. */
import { CONSUMER_MUTANTS, REGION_MUTANTS, REPAIR_MUTANTS, REPLICATION_MUTANTS,
  READINESS_MUTANTS } from './mutants-cluster.js'
import { ENGINE_MUTANTS, FIELD_MUTANTS, ENCODING_MUTANTS } from './mutants-engine.js'
import type { Mutant } from './patch.js'
import { STORAGE_MUTANTS, COLD_MUTANTS, SCRUB_MUTANTS, SPLIT_MUTANTS } from './mutants-storage.js'

export const MUTANTS: readonly Mutant[] = [...STORAGE_MUTANTS, ...ENGINE_MUTANTS,
  ...ENCODING_MUTANTS, ...REPLICATION_MUTANTS, ...CONSUMER_MUTANTS, ...FIELD_MUTANTS,
  ...READINESS_MUTANTS, ...COLD_MUTANTS, ...REPAIR_MUTANTS, ...SCRUB_MUTANTS, ...REGION_MUTANTS,
  ...SPLIT_MUTANTS]

/** @throws TypeError when there is none of that name */
export function mutantNamed (name: string): Mutant {
  const mutant = MUTANTS.find(one => one.name === name)
  if (mutant === undefined) throw new TypeError(`there is no mutant ${name}`)
  return mutant
}
