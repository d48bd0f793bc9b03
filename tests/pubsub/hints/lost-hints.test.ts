/** A consumer that gets no hints, and whose replicas do not all answer when it asks for digests. */
import test, { type ExecutionContext } from 'ava'
import { UnavailableError } from '../../../engine/errors.js'
import { ClientRequests, LOST } from '../../support/client-requests.js'
import { startCluster } from '../../support/cluster.js'
import { fill } from '../cursors/reading.js'

/** A consumer that has caught up with nodes a and b. */
async function withoutHints (t: ExecutionContext, replicas: number) {
  const timing = { requestTimeoutMs: 30_000 }
  const cluster = await startCluster(t, ['a', 'b'], { seed: 1, replicas, timing })
  for (const transport of cluster.transports.values()) {
    const publish = transport.publish.bind(transport)
    transport.publish = (subject, ...rest) => subject.includes('.n.') || publish(subject, ...rest)
  }
  const cache = await cluster.client('reader')
  const seen = new Set<string>()
  const reading = (async () => {
    for await (const { changes } of cache.consume({ group: 'g' })) {
      for (const { key } of changes) seen.add(key)
    }
  })()
  await cluster.time.advance(3000)
  const end = async (): Promise<void> => {
    await cluster.close('reader')
    await cluster.time.wait(reading)
  }
  return { cluster, requests: new ClientRequests(cluster, 'reader'), seen, end }
}

test('the shards of a replica that cannot be asked are read, at another one (SPEC C6)', async t => {
  const { cluster, requests, seen, end } = await withoutHints(t, 2)
  const error = new UnavailableError('it is away')
  requests.fateOf = ({ receiver }) =>
    receiver === requests.of('digests')[0]?.receiver ? { error } : undefined
  const keys = await fill(cluster, cluster.cache('a'), 'k', 50)
  await cluster.time.advance(5000)
  t.true(requests.of('digests').length > 0)
  t.deepEqual([...seen].sort(), keys)
  await end()
})

test('a replica that does not answer holds up no check of the others (SPEC C6)', async t => {
  const { cluster, requests, seen, end } = await withoutHints(t, 1)
  requests.fateOf = ({ op, receiver }) => op === 'digests' && receiver === 'a' ? LOST : undefined
  for (const prefix of ['first', 'second']) {
    await fill(cluster, cluster.cache('a'), prefix, 50)
    await cluster.time.advance(5000)
    const atB = await cluster.scan(cluster.cache('b'), 'b')
    t.true(atB.size > 0)
    t.deepEqual([...seen].sort(), [...atB.keys()].sort())
  }
  t.is(requests.of('digests').filter(({ receiver }) => receiver === 'a').length, 1)
  await end()
})
