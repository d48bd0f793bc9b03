/** The list of all named scenarios, except the storm, whose duration is a parameter. */
import { ConfigError } from '../../engine/errors.js'
import { describe } from '../../engine/checks/plain.js'
import { knownNames } from '../../engine/checks/known.js'
import { FAULTS } from '../faults/faults.js'
import type { Scenario } from '../scenario.js'
import { changeScenarios } from './changes.js'
import { clockScenarios } from './clocks.js'
import { cycleScenarios } from './cycles.js'
import { killScenarios } from './deaths.js'
import { diskScenarios } from './disks.js'
import { memberScenarios } from './members.js'
import { slowLinkScenarios } from './narrow.js'
import { programScenarios } from './programs.js'
import { regions } from './regions.js'
import { routeScenarios } from './servers.js'
import { silenceScenarios } from './silence.js'
import { corruptionScenarios } from './silent-damage.js'
import { singleFault, joinAfterOutage, schedule } from './storm.js'
import { zones } from './zones.js'

/** Scenarios with several faults in a specific order. The tests run each of them. */
export const SCRIPTED_SCENARIOS: readonly Scenario[] = Object.freeze([...changeScenarios, ...killScenarios, ...silenceScenarios,
  ...clockScenarios, ...diskScenarios, ...routeScenarios, ...programScenarios, ...memberScenarios, ...cycleScenarios, ...slowLinkScenarios, ...zones,
  ...corruptionScenarios, ...regions])

export const SCENARIOS: readonly Scenario[] = Object.freeze([...SCRIPTED_SCENARIOS, schedule, joinAfterOutage,
  ...FAULTS.map(fault => singleFault(fault))])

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
