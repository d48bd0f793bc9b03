/** Two regions whose real nats-servers are joined by a gateway. */
import test from 'ava'
import { freePort, startNatsServer } from '../../../verification/chaos/network-nats.js'
import { openNode } from '../../../node/open-node.js'
import { waitFor } from '../../../verification/testing/support.js'

test('increments cross a gateway in both directions (SPEC R57)', async t => {
  const ports = { eu: await freePort(), us: await freePort() }
  const caches = await Promise.all(
    ([['eu', 'us'], ['us', 'eu']] as const).map(async ([name, other]) => {
      const server = await startNatsServer({
        config: `gateway { name: ${name}, listen: "127.0.0.1:${ports[name]}",
        gateways: [{ name: ${other}, url: "nats://127.0.0.1:${ports[other]}" }] }`
      })
      t.teardown(() => server.kill())
      const node = await openNode({
        cluster: name,
        caches: { sums: {} },
        expectNodes: 1,
        nats: { servers: server.url },
        regions: { with: other }
      })
      t.teardown(() => node.close())
      await node.whenReady()
      return node.cache('sums')
    })
  )
  for (const [place, cache] of caches.entries()) await cache.increment('k', 'sum', place + 1)
  for (const cache of caches) {
    await waitFor(async () => (await cache.get('k'))?.['sum'] === 3, 'both increments', 60_000)
  }
  t.pass()
})
