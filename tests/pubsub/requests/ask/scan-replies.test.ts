/** A scan does not follow a reply that would make it leave shards out, or ask for ever. */
import test from 'ava'
import { limits } from '../../../../engine/limits.js'
import { Topology } from '../../../../engine/topology/topology.js'
import { systemPorts } from '../../../../node/system.js'
import type { ReadContext } from '../../../../pubsub/context.js'
import { scanRecords } from '../../../../pubsub/client/queries.js'
import { encodeChanges } from '../../../../pubsub/protocol/codecs.js'

const REPLIES = {
  'has more shards than it was asked for': { more: false, followed: limits.maxShardsPerPoll },
  'has more to come, and no record to go on from': { more: true, followed: 0 }
}

for (const [what, reply] of Object.entries(REPLIES)) {
  test(`a scan fails at a reply that ${what} (SPEC B9)`, async t => {
    const replies = [reply]
    const records = encodeChanges([])
    const last = { records, more: false, followed: 0, next: null }
    const askReplica = () => Promise.resolve({ ...last, ...replies.pop() })
    const context = {
      limits,
      ports: systemPorts,
      router: { cache: 'c', topology: new Topology({ shards: 300, groups: 1 }) },
      requests: { begin: () => ({}), askReplica }
    } as unknown as ReadContext
    await t.throwsAsync(scanRecords(context, {}).next(), { message: /the reply to a scan/ })
  })
}
