/** Writers, nodes, servers and the members of a group, all killed in turn (SPEC C1, C2, C24). */
import type { Scenario } from '../scenario.js'

const NAMES = ['a', 'b', 'c']
const WRITERS = 2
const SHARDS = 24
const TIMEOUT_MS = 60_000
/** This many writes must be acknowledged between two kills. */
const WRITES = 100

export const memberScenarios: readonly Scenario[] = [{
  name: 'everything-killed',
  shows: 'the members of a consumer group read everything, while each process is killed in turn',
  nodes: NAMES,
  servers: NAMES.length,
  replicas: 2,
  shards: SHARDS,
  crew: WRITERS,
  members: 2 * NAMES.length,
  run: async ({ cluster, crew, members: group, truth, until, tell }) => {
    const goesOn = async (after: string): Promise<void> => {
      await until(() => group.shareEvenly(SHARDS), `even shares after ${after}`, TIMEOUT_MS)
      const due = truth.written + WRITES
      await until(() => truth.written >= due, `writes after ${after}`, TIMEOUT_MS)
      tell(`recovered after ${after}`)
    }
    await goesOn('the start')
    for (const [n, name] of NAMES.entries()) {
      await cluster.kill(name)
      await cluster.startNode(name)
      await goesOn(`the kill of ${name}`)

      await cluster.killServer(n)
      await goesOn(`the kill of nats-server ${n}`)
      await cluster.startServer(n)

      // Kill them together: if a member loses the last writes of a chapter, no later write masks
      // that.
      const [writer, two] = [n % WRITERS, [2 * n, 2 * n + 1]]
      const victims = `writer ${writer} and members ${two.join(', ')}`
      cluster.onFault(`kill ${victims}`)
      await Promise.all([crew.kill(writer), ...two.map(i => group.kill(i))])
      cluster.onFault(`start ${victims}`, 'mend')
      for (const i of two) group.begin(i)
      await crew.begin(writer)
      await goesOn(`the kill of ${victims}`)
    }
  }
}]
