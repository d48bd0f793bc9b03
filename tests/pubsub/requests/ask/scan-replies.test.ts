/** A scan does not follow a reply that would make it leave shards out, or ask for ever. */
import test from 'ava'
import { limits } from '../../../../engine/limits.js'
import { encodeChanges } from '../../../../pubsub/protocol/codecs.js'
import { ClientRequests } from '../../../support/client-requests.js'
import { startCluster } from '../../../support/cluster.js'

const REPLIES = {
  'has more shards than it was asked for': { more: false, followed: limits.maxShardsPerPoll },
  'has more to come, and no record to go on from': { more: true, followed: 0 }
}

for (const [what, parts] of Object.entries(REPLIES)) {
  test(`a scan fails at a reply that ${what} (SPEC B9)`, async t => {
    const cluster = await startCluster(t, ['a'], { shards: 300, groups: 1, replicas: 1 })
    const cache = await cluster.client('reader')
    const requests = new ClientRequests(cluster, 'reader')
    const reply = { records: encodeChanges([]), next: null, ...parts }
    requests.fateOf = () => requests.of('scan').length === 1 ? { reply } : undefined
    await t.throwsAsync(cluster.time.wait(cache.scan().next()), { message: /the reply to a scan/ })
  })
}
