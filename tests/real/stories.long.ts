/** The stories of real processes under faults that `npm test` has no time for. */
import { STORIES } from '../../chaos/scenarios/scenarios.js'
import { keepTheirPromises, QUICK_STORIES } from './support/stories.js'

keepTheirPromises(STORIES.filter(({ name }) => !QUICK_STORIES.includes(name)))
