/** A consumer group that begins on both sides of a cut. In seed 371 it never heard of a delete. */
import test, { type ExecutionContext } from 'ava'
import { attemptCommit } from '../../../pubsub/consumer/consumer.js'
import type { ConsumedBatch } from '../../../pubsub/consumer/options.js'
import { startCluster, type Cluster } from '../../support/cluster.js'
import { acceptResets } from '../cursors/reading.js'

const TIMING = { tombstoneMinAgeMs: 1000, tombstoneMaxAgeMs: 2000, collectIntervalMs: 500 }

/** The copy that the consumers of one group keep together, of the one shard that there is. */
class Copy {
  readonly keys = new Set<string>()
  resets = 0

  constructor (readonly cluster: Cluster) {}

  /** A slow consumer loses its shard as soon as it is told to stop. */
  open (node: string, stopWhenIdleMs = 500, signal = new AbortController().signal) {
    const options = { stopWhenIdleMs, signal, batchSize: 1, member: { handOverMs: 1 } }
    return this.cluster.cache(node).consume({ group: 'copy', ...options })
  }

  async apply (batch: ConsumedBatch): Promise<void> {
    this.resets += batch.resets.length
    if (batch.resets.length > 0) this.keys.clear()
    for (const { key, deleted } of batch.changes) this.keys[deleted ? 'delete' : 'add'](key)
    await attemptCommit(batch)
  }

  async keep (node: string, stopWhenIdleMs?: number): Promise<void> {
    for await (const batch of this.open(node, stopWhenIdleMs)) await this.apply(batch)
  }

  /** The first such batch of a consumer, which then loses its shard. */
  async late (isWanted = (_: ConsumedBatch) => true): Promise<ConsumedBatch> {
    const [{ time }, stop] = [this.cluster, new AbortController()]
    const batches = this.open('b', 500, stop.signal)
    for (;;) {
      const batch = (await time.wait(batches.next())).value as ConsumedBatch
      acceptResets(batch)
      if (!isWanted(batch)) continue
      stop.abort()
      await time.advance(10)
      return batch
    }
  }

  /** A consumer is given one batch, and applies it only after `meanwhile`. */
  async slowly (meanwhile: () => Promise<void>): Promise<void> {
    const batch = await this.late()
    await meanwhile()
    await this.cluster.time.wait(this.apply(batch))
  }
}

async function filled (t: ExecutionContext): Promise<Cluster> {
  const shape = { shards: 1, groups: 1, replicas: 2 }
  const cluster = await startCluster(t, ['a', 'b'], { ...shape, timing: TIMING })
  for (const key of ['goes', 'stays', 'too']) await put(cluster, key)
  return cluster
}

async function put (cluster: Cluster, key: string): Promise<void> {
  await cluster.time.wait(cluster.cache('b').put(key, { n: 1 }, { ack: 'all' }))
}

async function deleteAndDrop (cluster: Cluster): Promise<void> {
  await cluster.time.wait(cluster.cache('b').delete('goes'))
  await cluster.time.until(
    () =>
      cluster.events.some(({ node, event }) =>
        node === 'b' && event.type === 'tombstones-collected'
      ),
    'the tombstone to go'
  )
}

/** The group has read all at `a`. Node `b` knows nothing of that, and has dropped a tombstone. */
async function inCut (t: ExecutionContext): Promise<Copy> {
  const cluster = await filled(t)
  const copy = new Copy(cluster)
  cluster.network.partition('a', 'b')
  await cluster.time.advance(5000)
  await cluster.time.wait(copy.keep('a'))
  await deleteAndDrop(cluster)
  return copy
}

test('the next consumer of a group that began twice starts over, once (SPEC C15)', async t => {
  const copy = await inCut(t)
  const { cluster } = copy
  await cluster.time.wait(copy.keep('b'))
  t.true(copy.keys.has('goes'), 'no node on this side can know')
  cluster.network.heal()
  await cluster.untilSettled()
  for (const node of ['a', 'b']) await cluster.time.wait(copy.keep(node))
  t.deepEqual([...copy.keys].sort(), ['stays', 'too'])
  t.is(copy.resets, 1)
})

test('a running consumer of such a group starts over after its commit (SPEC C15)', async t => {
  const copy = await inCut(t)
  const { cluster } = copy
  const running = copy.keep('b', 8000)
  await cluster.time.advance(500)
  cluster.network.heal()
  await cluster.untilSettled()
  await put(cluster, 'new')
  await cluster.time.wait(running)
  t.deepEqual([...copy.keys].sort(), ['new', 'stays', 'too'])
  t.is(copy.resets, 1)
})

test('a group that begins after tombstones were dropped goes on (SPEC C11)', async t => {
  const cluster = await filled(t)
  await deleteAndDrop(cluster)
  const copy = new Copy(cluster)
  await cluster.time.wait(copy.keep('b'))
  await put(cluster, 'new')
  await cluster.time.wait(copy.keep('a'))
  t.deepEqual([...copy.keys].sort(), ['new', 'stays', 'too'])
  t.is(copy.resets, 0)
})

test('consumers that begin side by side, a write apart, do not start over (SPEC C15)', async t => {
  const cluster = await filled(t)
  await deleteAndDrop(cluster)
  const copy = new Copy(cluster)
  await copy.slowly(async () => {
    await put(cluster, 'new')
    await cluster.time.wait(copy.keep('b'))
  })
  await cluster.time.wait(copy.keep('b'))
  t.deepEqual([...copy.keys].sort(), ['new', 'stays', 'too'])
  t.is(copy.resets, 0)
})

test('a program that forgets late takes nothing from a shared copy (SPEC C16)', async t => {
  const cluster = await filled(t)
  const copy = new Copy(cluster)
  await cluster.time.wait(copy.keep('b'))
  await deleteAndDrop(cluster)
  await copy.slowly(() => cluster.time.wait(copy.keep('b')))
  t.is(copy.resets, 2, 'both were told')
  await cluster.time.wait(copy.keep('b'))
  t.deepEqual([...copy.keys].sort(), ['stays', 'too'])
})

test('a late commit covers nothing that another program has forgotten (SPEC C16)', async t => {
  const cluster = await filled(t)
  const { time } = cluster
  const copy = new Copy(cluster)
  await time.wait(copy.keep('b'))
  await deleteAndDrop(cluster)
  const last = await copy.late(({ changes }) => changes.some(({ key }) => key === 'too'))
  await copy.slowly(async () => {})
  await time.wait(attemptCommit(last))
  await time.wait(copy.keep('b'))
  t.deepEqual([...copy.keys].sort(), ['stays', 'too'])
})

test('a late commit that a slow store has made time out can be repeated (SPEC C16)', async t => {
  const cluster = await filled(t)
  const { time } = cluster
  const copy = new Copy(cluster)
  await time.wait(copy.keep('b'))
  await deleteAndDrop(cluster)
  const batch = await copy.late()
  await time.wait(copy.keep('b'))
  t.deepEqual(batch.resets, [0])
  copy.keys.clear()
  cluster.commitMs = 300
  await t.throwsAsync(time.wait(batch.commit({ timeoutMs: 200 })), { code: 'TIMEOUT' })
  await time.advance(1000)
  await time.wait(attemptCommit(batch))
  await time.wait(copy.keep('b'))
  t.deepEqual([...copy.keys].sort(), ['stays', 'too'])
})
