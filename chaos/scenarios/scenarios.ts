/** All scenarios with a name, but for the storm, which takes as long as it is told to. */
import { ConfigError } from '../../engine/errors.js'
import { describe } from '../../engine/checks/plain.js'
import { knownNames } from '../../engine/checks/known.js'
import { FAULTS } from '../faults/faults.js'
import type { Scenario } from '../scenario.js'
import { changes } from './changes.js'
import { clocks } from './clocks.js'
import { cycles } from './cycles.js'
import { deaths } from './deaths.js'
import { disks } from './disks.js'
import { members } from './members.js'
import { narrow } from './narrow.js'
import { programs } from './programs.js'
import { regions } from './regions.js'
import { servers } from './servers.js'
import { silences } from './silence.js'
import { silentDamage } from './silent-damage.js'
import { alone, joinAfterOutage, schedule } from './storm.js'
import { zones } from './zones.js'

/** Several faults in an order that matters: the tests run each of them. */
export const STORIES: readonly Scenario[] = Object.freeze([...changes, ...deaths, ...silences,
  ...clocks, ...disks, ...servers, ...programs, ...members, ...cycles, ...narrow, ...zones,
  ...silentDamage, ...regions])

export const SCENARIOS: readonly Scenario[] = Object.freeze([...STORIES, schedule, joinAfterOutage,
  ...FAULTS.map(fault => alone(fault))])

/** @throws ConfigError that lists the scenarios */
export function scenarioOf (name: string): Scenario {
  const found = SCENARIOS.find(scenario => scenario.name === name)
  if (found !== undefined) return found
  throw new ConfigError(
    `scenario ${describe(name)} does not exist; ${
      knownNames(name, SCENARIOS.map(scenario => scenario.name))
    }`
  )
}
