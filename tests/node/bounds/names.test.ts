/** Names that every object of JavaScript has. */
import test from 'ava'
import { CACHE, Cluster, startCluster } from '../../support/cluster.js'

const NAMES = ['constructor', 'toString', 'valueOf', 'hasOwnProperty', '__proto__', 'prototype']

for (const name of NAMES) {
  test(`${name} names a node, zone, key, field, index and group (SPEC B8)`, async t => {
    const cluster = new Cluster(t)
    const { time } = cluster
    const field = name === '__proto__' ? 'other' : name
    const caches = { [CACHE]: { shards: 2, groups: 1, replicas: 2 } }
    for (const node of [name, 'b']) await cluster.startNode(node, { zone: name, caches })
    const cache = await cluster.client('w')
    await time.wait(cache.put(name, { [field]: { [field]: 1 } }, { ack: 2 }))
    await time.wait(cache.addToSet('set', field, name, { ack: 2, id: name }))
    t.deepEqual(await time.wait(cache.getMany([name, 'set'])), [
      { [field]: { [field]: 1 } },
      { [field]: [name] }
    ])
    t.false(
      await time.wait(cache.hasElement(name, field === 'valueOf' ? 'toString' : 'valueOf', 1))
    )
    const consume = async (): Promise<number> => {
      let count = 0
      for await (const batch of cache.consume({ group: name, stopWhenIdleMs: 500 })) {
        count += batch.changes.length
        await batch.commit()
      }
      return count
    }
    t.deepEqual([await time.wait(consume()), await time.wait(consume())], [2, 0])
    t.true(await time.wait(cache.forgetGroup(name)))
  })

  test(`${name} is refused as the name of a cache (SPEC B8)`, async t => {
    const cluster = await startCluster(t, ['a'])
    const message = new RegExp(`a cache cannot be named ${name}`)
    await t.throwsAsync(cluster.startNode('b', { caches: { [name]: {} } }), { message })
    const client = await cluster.connect('w')
    t.throws(() => client.cache(name), { message })
  })

  test(`an index of ${name} finds its records, or is refused (SPEC B8)`, async t => {
    const cluster = new Cluster(t)
    const caches = { [CACHE]: { replicas: 1, indexes: { [name]: 'equality' as const } } }
    const refusal = await cluster.startNode('a', { caches }).then(() => undefined, String)
    if (refusal !== undefined) return void t.regex(refusal, new RegExp(`ConfigError.*${name}`))
    const cache = await cluster.client('w')
    await cluster.time.wait(cache.put('with', { [name]: 1 }))
    await cluster.time.wait(cache.put('without', { n: 1 }))
    const found = await cluster.time.wait(cache.query({ [name]: 1 }).next())
    t.like(found.value, { key: 'with' })
  })
}
