/** The durable writes of a node that has just joined wait until its peers know of its store. */
import test, { type ExecutionContext } from 'ava'
import { startCluster } from '../../support/cluster.js'

/** Node b joins and takes a write, while its heartbeats are lost. */
async function joinedUnheard (t: ExecutionContext) {
  const cluster = await startCluster(t, ['a'], { seed: 1, shards: 1, groups: 1 })
  const { network, time } = cluster
  const state = { isHeard: false, isAcknowledged: false }
  const connect = network.connect.bind(network)
  network.connect = (...args) => {
    const transport = connect(...args)
    const publish = transport.publish.bind(transport)
    transport.publish = (subject, ...rest) =>
      (!state.isHeard && subject.includes('.hb.')) || publish(subject, ...rest)
    return transport
  }
  await time.wait((await cluster.startNode('b')).whenReady())
  const put = cluster.cache('b').put('k', { n: 1 }, { ack: 'durable' })
    .then(() => state.isAcknowledged = true)
  return { time, state, put }
}

test('a durable write waits until the peers have registered a node that joined', async t => {
  const { time, state, put } = await joinedUnheard(t)
  await time.advance(1000)
  t.false(state.isAcknowledged)
  state.isHeard = true
  await time.wait(put, 'the write', 1000)
})

test('a peer that hears nothing of a new node delays it for one failure timeout', async t => {
  const { time, state } = await joinedUnheard(t)
  await time.advance(2000)
  t.false(state.isAcknowledged)
  await time.advance(1500)
  t.true(state.isAcknowledged)
  state.isHeard = true
})
