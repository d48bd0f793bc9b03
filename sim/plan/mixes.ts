/**
 * Mixes of faults and workloads that separate tosses hardly ever give, added to some seeds. Each is
 * drawn from chance of its own, so that the rest of the seed stays as it would be without the mix.
 */
import type { ClusterPlan, Plan } from './plan.js'
import { SimRandom } from '../random.js'
import { busyJoins } from './mixes/busy-joins.js'
import { crashesAtAck } from './mixes/crashes-at-ack.js'
import type { Mix } from './mixes/mix.js'
import { oneBackFirst } from './mixes/one-back-first.js'
import { relay } from './mixes/relay.js'
import { replaced } from './mixes/replaced.js'
import { rift } from './mixes/rift.js'
import { rolling } from './mixes/rolling.js'
import { retriedAdds } from './mixes/sent-again.js'
import { silence } from './mixes/silence.js'
import { twoStores } from './mixes/two-stores.js'
import { interruptedJoins } from './mixes/unheard-holders.js'
import { wrongClock } from './mixes/wrong-clock.js'

/** The names seed the random streams, so renaming a mix changes the worlds of all seeds. */
const MIXES = {
  rift,
  'crashes at ack': crashesAtAck,
  silence,
  'wrong clock': wrongClock,
  'two stores': twoStores,
  replaced,
  'sent again': retriedAdds,
  'rolling restarts': rolling,
  'busy joins': busyJoins,
  'one back first': oneBackFirst,
  'unheard holders': interruptedJoins,
  'taking turns': relay
} as const satisfies Record<
  string,
  (
    random: SimRandom,
    cluster: ClusterPlan,
    safetyMs: number,
    pace: Plan['pace']
  ) => Partial<Mix>
>

export function mixesOf (
  seed: number,
  cluster: ClusterPlan,
  safetyMs: number,
  pace: Plan['pace']
): Mix {
  const mixes: Array<Partial<Mix>> = Object.entries(MIXES).map(([name, mix]) =>
    mix(new SimRandom(seed).fork(name), cluster, safetyMs, pace)
  )
  return {
    writes: mixes.flatMap(({ writes = [] }) => writes),
    consumers: mixes.flatMap(({ consumers = [] }) => consumers),
    faults: mixes.flatMap(({ faults = [] }) => faults),
    spares: mixes.flatMap(({ spares = [] }) => spares),
    inMemory: mixes.flatMap(({ inMemory = [] }) => inMemory),
    isCalm: mixes.some(({ isCalm }) => isCalm)
  }
}
