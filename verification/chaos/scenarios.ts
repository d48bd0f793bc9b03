/** The list of all named scenarios, except the storm, whose duration is a parameter. */
import { ConfigError } from '../../engine/errors.js'
import { describe, knownNames } from '../../engine/checks/arguments.js'
import { FAULTS, singleFault, joinAfterOutage, schedule } from './scenarios-storm.js'
import type { Scenario } from './runner.js'
import { changeScenarios, clockScenarios, cycleScenarios, killScenarios, diskScenarios,
  memberScenarios, programScenarios, corruptionScenarios } from './scenarios-nodes.js'
import { slowLinkScenarios, regions, routeScenarios, silenceScenarios,
  zones } from './scenarios-network.js'

/** Scenarios with several faults in a specific order. The tests run each of them. */
export const SCRIPTED_SCENARIOS: readonly Scenario[] = Object.freeze([...changeScenarios,
  ...killScenarios, ...silenceScenarios, ...clockScenarios, ...diskScenarios, ...routeScenarios,
  ...programScenarios, ...memberScenarios, ...cycleScenarios, ...slowLinkScenarios, ...zones,
  ...corruptionScenarios, ...regions])

export const SCENARIOS: readonly Scenario[] = Object.freeze([...SCRIPTED_SCENARIOS, schedule,
  joinAfterOutage, ...FAULTS.map(fault => singleFault(fault))])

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
