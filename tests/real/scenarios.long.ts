/** The scenarios of real processes under faults. */
import { scenarioOf, SCRIPTED_SCENARIOS } from '../../verification/chaos/scenarios.js'
import { IS_THOROUGH } from '../support/thorough.js'
import { keepTheirPromises } from './support/scenarios.js'

/** Each takes most of a minute, so CI runs a sample. */
const SAMPLE = ['five-to-two', 'one-back-first']

keepTheirPromises(IS_THOROUGH ? SCRIPTED_SCENARIOS : SAMPLE.map(scenarioOf))
// Only a long storm draws this fault, and a change of the permissions once left it nothing to send.
keepTheirPromises([scenarioOf('role-exceeded')])
