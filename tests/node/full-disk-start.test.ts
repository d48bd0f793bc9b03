/** A node starts on the store that it has, also while nothing more can be written to it. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { ExecutionContext } from 'ava'
import { SmallDisk } from '../../verification/chaos/cluster-disks.js'
import { StoreError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import { openNode } from '../../node/open-node.js'
import type { Store } from '../../storage/store.js'
import { MemoryDisk } from '../../storage/stores/memory-store.js'
import { openSqliteStore } from '../../storage/stores/sqlite-store.js'
import { Cluster } from '../support/cluster.js'
import { replace } from '../support/replaced-adapters.js'

test('a node that was killed starts again on a full disk (SPEC S6)', async t => {
  const disk = new MemoryDisk()
  const config = { cluster: 'c', name: 'a', caches: { offers: {} } }
  const first = await openNode(config, { openStore: () => disk.open() })
  await first.cache('offers').put('k', { n: 1 }, { ack: 'durable' })
  await first.close()
  const setMeta = (): never => {
    throw new StoreError('the disk is full', undefined, { retryable: true })
  }
  const again = await openNode(config, {
    openStore: () => replace(disk.open(), { setMeta }),
    onEvent: () => {}
  })
  t.teardown(() => again.close())
  await again.whenReady()
  t.deepEqual(await again.cache('offers').get('k'), { n: 1 })
})

/** A SQLite store on a disk of its own, for a node of a Cluster. */
class SqliteDisk extends MemoryDisk {
  readonly path: string
  #store: Store | undefined

  constructor (folder: string) {
    super()
    this.path = join(folder, 'prices.sqlite')
  }

  override open (): Store {
    return this.#store = openSqliteStore({ path: this.path, limits })
  }

  override crash (): void {
    void this.#store?.close().catch(() => {})
  }
}

const keys = Array.from({ length: 100 }, (_, i) => `k${i}`)

/** Others come, and take durable writes, while the disk of a is full. Then all are killed. */
async function fillAndKill (t: ExecutionContext): Promise<{ cluster: Cluster, path: string }> {
  const disk = await SmallDisk.make(t, 3)
  const cluster = new Cluster(t, { expect: ['store-commit-failed'] })
  const { time } = cluster
  const { path } = new SqliteDisk(disk.folder)
  cluster.disks.set('a', new SqliteDisk(disk.folder))
  await cluster.startNode('a')
  await cluster.untilSettled()
  await time.advance(1000)
  await disk.fill(process.pid)
  await cluster.start('b', 'c')
  await cluster.untilSettled()
  const cache = cluster.cache('b')
  await time.wait(Promise.all(keys.map(key => cache.put(key, { n: 1 }, { ack: 'durable' }))))
  await time.advance(1000)
  for (const name of ['a', 'b', 'c']) cluster.kill(name)
  await disk.empty(process.pid)
  return { cluster, path }
}

test.serial('a node knows who had its data though its disk was full (SPEC R22)', async t => {
  const { cluster } = await fillAndKill(t)
  const { time } = cluster
  t.deepEqual(cluster.eventsOf('upkeep-failed'), [])
  await cluster.startNode('a')
  await time.advance(10_000)
  t.regex(
    cluster.node('a').waitsFor ?? '',
    /a is waiting for b, c, which may have data of placement group/
  )
  const reads = keys.map(key => cluster.cache('a').get(key))
  await cluster.start('b', 'c')
  t.deepEqual(await time.wait(Promise.all(reads)), keys.map(() => ({ n: 1 })))
})

test.serial('a node whose roster is lost waits for stores it cannot name (SPEC R22)', async t => {
  const { cluster, path } = await fillAndKill(t)
  const { time } = cluster
  writeFileSync(`${path}-roster`, '')
  await cluster.startNode('a')
  await time.advance(10_000)
  t.regex(
    cluster.node('a').waitsFor ?? '',
    /a is waiting for unknown stores, which may have data of placement/
  )
  const client = await cluster.connect('operator', { connectTimeoutMs: 100 })
  t.like(await time.wait(client.forget('unknown')), [{ id: 'unknown' }])
  await time.wait(cluster.node('a').whenReady())
  t.like(cluster.eventsOf('data-lost'), [{ nodes: ['unknown stores'] }])
})
