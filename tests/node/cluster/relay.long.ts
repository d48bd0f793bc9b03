/**
 * Processes hand on a record that is dated ahead: each writes once the write before was
 * acknowledged by all. Their clocks follow the same date, and the last write stands all the same.
 */
import test from 'ava'
import { connect, createNetwork, openNode, type Cache, type Fields } from '../../../index.js'

const AHEAD_MS = 3000
const ack = 'all'

const CALLS: Readonly<Record<string, (cache: Cache, key: string, n: number) => Promise<void>>> = {
  put: (cache, key, n) => cache.put(key, { a: n }, { ack }),
  replace: (cache, key, n) => cache.replace(key, { a: n }, { ack }),
  unset: (cache, key) => cache.unset(key, ['a'], { ack }),
  delete: (cache, key) => cache.delete(key, { ack })
}
const AFTER: Readonly<Record<string, Fields | undefined>> = {
  put: { a: 2 },
  replace: { a: 2 },
  unset: undefined,
  delete: undefined
}

test('of two processes that follow one date the later write stands (SPEC T2, E3)', async t => {
  const network = createNetwork()
  const caches = { c: { shards: 4, replicas: 2 } } as const
  const nodes = await Promise.all(
    ['a', 'b'].map(name => openNode({ cluster: 'relay', name, caches }, { network }))
  )
  t.teardown(() => Promise.all(nodes.map(node => node.close())))
  await Promise.all(nodes.map(node => node.whenReady()))
  const names = Object.keys(CALLS)
  const lost: string[] = []
  for (const first of names) {
    for (const second of names) {
      // New ones each time: their clocks have followed nothing yet.
      const clients = await Promise.all(
        [0, 1].map(() => connect({ cluster: 'relay' }, { network }))
      )
      const [one, other] = clients.map(client => client.cache('c')) as [Cache, Cache]
      const key = `${first} ${second}`
      await nodes[0]?.cache('c').put(key, { a: 0 }, { at: Date.now() + AHEAD_MS, ack })
      await other.put(key, { a: 0 }, { ack })
      await CALLS[first]?.(one, key, 1)
      await CALLS[second]?.(other, key, 2)
      const found = await one.get(key)
      if (found?.['a'] !== AFTER[second]?.['a']) lost.push(`${key}: ${JSON.stringify(found)}`)
      await Promise.all(clients.map(client => client.close()))
    }
  }
  t.deepEqual(lost, [])
})

test('a node that still fetches leaves its writes to one that has all (SPEC T2)', async t => {
  const network = createNetwork()
  const caches = { c: { shards: 4, replicas: 2 } } as const
  const open = async (name: string) => {
    const node = await openNode({ cluster: 'early', name, caches }, { network })
    t.teardown(() => node.close())
    return node
  }
  const first = await open('a')
  await first.whenReady()
  const keys = Array.from({ length: 20 }, (_, i) => `k${i}`)
  const at = Date.now() + AHEAD_MS
  await Promise.all(keys.map(key => first.cache('c').put(key, { n: 0 }, { at })))
  const late = await open('b')
  await Promise.all(keys.map(key => late.cache('c').put(key, { n: 1 }, { ack })))
  await late.whenReady()
  const found = await first.cache('c').getMany(keys)
  t.deepEqual(found, keys.map(() => ({ n: 1 })))
})
