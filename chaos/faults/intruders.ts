/** Programs that can reach the cluster's servers, but must be refused. */
import { connect } from '../../node/client.js'
import { stopped } from '../machines/millpond.js'
import { OTHER_RELEASE } from '../machines/node-command.js'
import { READER } from '../network/logins.js'
import type { Fault } from './fault.js'
import { forge, refusals } from './messages.js'

/** A process starts within this time even on a busy machine. */
const DISCOVERY_MS = 60_000
/** A node that believed it was the first would be ready in a third of this time. */
const LEFT_ALONE_MS = 5000
const TRIED_RECORDS = 20
/** A write that is let through is acknowledged within this time. */
const TRIED_MS = 3000

export const intruderFaults: readonly Fault[] = [
  {
    name: 'release-other',
    shows: 'a node of a later release is refused, says so, and does not begin a cluster of its own',
    run: async ({ cluster, sleep, until, expect }) => {
      const loggedBefore = refusals(cluster)
      cluster.onFault('a node of a later release starts')
      const node = cluster.startIntruder('later-release', OTHER_RELEASE)
      try {
        await until(
          () => node.stderr.includes('"reason":"version"') && refusals(cluster) > loggedBefore,
          'both releases to report that they refuse the other',
          DISCOVERY_MS
        )
        await sleep(LEFT_ALONE_MS)
        expect(node.stdout === '', `the later release is not ready; it says ${node.stdout}`)
      } finally {
        const { signal } = await stopped(node)
        expect(signal !== 'SIGKILL', 'the later release ends when it is stopped')
        cluster.onFault('the node of the later release has ended', 'mend')
      }
    }
  },
  {
    name: 'role-exceeded',
    shows: 'a program with the login of a reader changes no record, whatever it sends',
    run: async context => {
      const { cluster, truth, expect } = context
      const { cluster: name, cache, servers, access } = cluster.childConfig()
      const login = { user: READER, pass: READER }
      const client = await connect(
        { cluster: name, name: READER, nats: { servers, ...access, ...login } },
        { onEvent: () => {} }
      )
      cluster.onFault('a reader deletes records')
      try {
        // The final check verifies that each of these records still exists.
        const keys = truth.keptBefore(truth.nowMs).slice(0, TRIED_RECORDS)
        const deletes = await Promise.allSettled(
          keys.map(key => client.cache(cache).delete(key, { timeoutMs: TRIED_MS }))
        )
        const taken = deletes.filter(({ status }) => status === 'fulfilled').length
        expect(keys.length > 0 && taken === 0, `no delete by a reader is accepted; ${taken} were`)
      } finally {
        await client.close()
      }
      await forge(context, login)
    }
  }
]
