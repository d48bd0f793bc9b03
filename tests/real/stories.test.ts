/** A few stories of real processes under faults; stories.long.ts has the others. */
import { scenarioOf } from '../../chaos/scenarios/scenarios.js'
import { keepTheirPromises, QUICK_STORIES } from './support/stories.js'

keepTheirPromises(QUICK_STORIES.map(scenarioOf))
