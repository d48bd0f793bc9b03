/** The sweep that writes down what has expired, where a shard cannot take it: on virtual time. */
import test from 'ava'
import { limits } from '../../../engine/limits.js'
import { LogError } from '../../../engine/errors.js'
import { InProcessNetwork } from '../../../replication/transport/in-process-network.js'
import type { Transport } from '../../../replication/transport/transport.js'
import { CACHE, startCluster } from '../../support/cluster.js'
import { describeSeed, pickSeed } from '../../support/ports.js'
import { openReplica } from '../../support/replica.js'
import { VirtualTime } from '../../support/virtual-time.js'

test('a shard that cannot write down an expiry stops neither sweep nor node', async t => {
  const seed = pickSeed()
  t.log(describeSeed(seed))
  const time = new VirtualTime(seed)
  const network = new InProcessNetwork({ limits, ...time.ports('network') })
  const a = openReplica(network, time, 'a', { shards: 2, groups: 2, replicas: 1 })
  await time.advance(2000)
  const { shards } = a.replicator
  const expire = shards.expire.bind(shards)
  const asked = [0, 0]
  shards.expire = shard => {
    asked[shard] = (asked[shard] ?? 0) + 1
    if (shard === 0) throw new LogError('the shard cannot be loaded', undefined)
    return expire(shard)
  }
  await time.advance(5000)
  t.true((asked[0] ?? 0) > 2, 'the sweep goes on')
  t.deepEqual(asked[0], asked[1], 'the other shard has its turn each time')
  const failed = a.events.filter(({ type }) => type === 'upkeep-failed')
  t.is(failed.length, asked[0] ?? 0)
  t.like(failed[0], { cache: 'prices', work: 'expiry', error: { code: 'LOG_FAILED' } })
})

test('consumers learn of what expires while the first owner still fetches', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { expect: ['repair-failed'] })
  const { time, transports } = cluster
  const client = await cluster.client('client')
  // c is heard, and has no answer to any request.
  for (const name of ['a', 'b']) {
    const transport = transports.get(name) as { publish: Transport['publish'] }
    const publish = transport.publish.bind(transport)
    transport.publish = (subject, ...rest) =>
      subject.startsWith('_INBOX_c.') || publish(subject, ...rest)
  }
  await cluster.startNode('c')
  const keys = Array.from({ length: 40 }, (_, i) => `k${i}`)
  const expired = new Set<string>()
  const ending = new AbortController()
  const consuming = (async () => {
    for await (const { changes } of client.consume({ group: 'copy', signal: ending.signal })) {
      for (const { key, deleted } of changes) if (deleted) expired.add(key)
    }
  })()
  await time.wait(Promise.all(keys.map(key => client.put(key, { n: 1 }, { ttlMs: 10_000 }))))
  await time.until(() => expired.size === keys.length, 'each record to expire')
  const held = cluster.node('c').status().caches[CACHE]?.held ?? []
  t.true(held.some(({ phase, owners }) => phase !== 'ready' && owners[0] === 'c'))
  ending.abort()
  await time.wait(consuming)
})
