/** The scenarios of real processes under faults. */
import { scenarioOf, STORIES } from '../../chaos/scenarios/scenarios.js'
import { IS_THOROUGH } from '../support/thorough.js'
import { keepTheirPromises } from './support/stories.js'

/** Another story or an example has the same kind of fault. */
const ALIKE = ['server-away-1', 'nodes-still-1', 'killed-and-one-wiped', 'full-and-one-wiped',
  'everything-killed']
const leftOut = IS_THOROUGH ? [] : ALIKE

keepTheirPromises(STORIES.filter(({ name }) => !leftOut.includes(name)))
// Only a long storm draws this fault, and a change of the permissions once left it nothing to send.
keepTheirPromises([scenarioOf('role-exceeded')])
