/** All planted bugs. */
import { CONSUMER_MUTANTS } from './consumer-mutants.js'
import { ENGINE_MUTANTS } from './engine-mutants.js'
import { FIELD_MUTANTS } from './field-mutants.js'
import { ENCODING_MUTANTS } from './form-mutants.js'
import type { Mutant } from './mutant.js'
import { REGION_MUTANTS } from './region-mutants.js'
import { REPAIR_MUTANTS } from './repair-mutants.js'
import { REPLICATION_MUTANTS } from './replication-mutants.js'
import { READINESS_MUTANTS } from './silence-mutants.js'
import { STORAGE_MUTANTS } from './storage-mutants.js'
import { COLD_MUTANTS } from './cold-mutants.js'
import { SCRUB_MUTANTS } from './scrub-mutants.js'
import { SPLIT_MUTANTS } from './split-mutants.js'

export const MUTANTS: readonly Mutant[] = [...STORAGE_MUTANTS, ...ENGINE_MUTANTS, ...ENCODING_MUTANTS,
  ...REPLICATION_MUTANTS, ...CONSUMER_MUTANTS, ...FIELD_MUTANTS, ...READINESS_MUTANTS,
  ...COLD_MUTANTS, ...REPAIR_MUTANTS, ...SCRUB_MUTANTS, ...REGION_MUTANTS, ...SPLIT_MUTANTS]

/** @throws TypeError when there is none of that name */
export function mutantNamed (name: string): Mutant {
  const mutant = MUTANTS.find(one => one.name === name)
  if (mutant === undefined) throw new TypeError(`there is no mutant ${name}`)
  return mutant
}
