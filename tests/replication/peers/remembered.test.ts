/** How long the durable writes of a node that has just joined wait for the others. */
import test from 'ava'
import type { CacheContext } from '../../../replication/contexts.js'
import type { CachePeers } from '../../../replication/groups/cache-peers.js'
import { StoreRegistration } from '../../../replication/writes/local-writes.js'
import { VirtualTime } from '../../support/virtual-time.js'

const peer = { id: 'b', incarnation: 2 }

/** A node that has joined, one other in view, and how often that was asked. */
function joined (isKnown: boolean) {
  const time = new VirtualTime(1)
  const context = {
    store: { durable: true },
    self: { id: 'a', incarnation: 1 },
    ports: time.ports('a'),
    membership: { members: new Map([[peer.id, peer]]), pace: { failureTimeoutMs: 3000 } }
  } as unknown as CacheContext
  let asked = 0
  const remembered = new StoreRegistration(
    context,
    { all: () => [peer] } as unknown as CachePeers,
    { ask: () => Promise.resolve({ isKnown: ++asked > 2 && isKnown }) as never }
  )
  remembered.ask()
  return { time, remembered, asked: () => asked }
}

test('a durable write waits until the others have written down that a node joined', async t => {
  const { time, remembered, asked } = joined(true)
  await time.until(() => remembered.waiting === undefined, 'the other node')
  t.is(asked(), 3)
})

test('a node that hears nothing of this one is waited for until it could be gone', async t => {
  const { time, remembered } = joined(false)
  await time.advance(2500)
  t.not(remembered.waiting, undefined)
  await time.advance(1000)
  t.is(remembered.waiting, undefined)
})
