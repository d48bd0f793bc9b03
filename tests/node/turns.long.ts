/**
 * Loops that need nothing from outside, on a real node: timers and messages get their turns all the
 * same. Each loop runs until the others had theirs, and fails after so many rounds that they never
 * would; it never looks at the time.
 */
import { mock } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import { openNode, type MillpondEvent, type MillpondNode, type NodeConfig } from '../../index.js'
import type { Inside } from '../../node/wiring.js'
import type { CacheReplica } from '../../node/replica/cache-replica.js'
import { StoreError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import { intervals } from '../../engine/timing.js'
import { timeSlicerOf, TURN_BUDGET_MS } from '../../engine/time-slices.js'
import { guardedPorts } from '../../node/guards/ports.js'
import { systemPorts } from '../../node/system.js'
import { RequestServer } from '../../pubsub/server/request-server.js'
import { InProcessNetwork } from '../../replication/transport/in-process-network.js'
import type { Transport } from '../../replication/transport/transport.js'
import type { Store } from '../../storage/store.js'
import { MemoryDisk } from '../../storage/stores/memory-store.js'

const SHAPE = { shards: 16, groups: 8, replicas: 2 }
const TIMING = {
  joinWaitMs: 1,
  heartbeatMs: 20,
  failureTimeoutMs: 400,
  flushIntervalMs: 2,
  storeIntervalMs: 5
}
/** Only such writes can end without a turn of the event loop. */
const BUFFERED = { ack: 'buffered' } as const
/** A loop that keeps the event loop makes so many rounds in seconds. */
const IN_VAIN = 3_000_000
/** The same of rounds that read thousands of records each. */
const READS_IN_VAIN = 30_000

interface Watched {
  readonly node: MillpondNode
  readonly disk: MemoryDisk
  /** Heartbeats sent and commits stored so far. */
  readonly counts: { heartbeats: number, commits: number }
  /** Batches of deltas flushed so far. A node without peers sends none, but numbers them. */
  readonly batches: () => number
}

async function watched (
  t: ExecutionContext,
  disk = new MemoryDisk(),
  openStore: () => Store = () => disk.open(),
  sent: string[] = []
): Promise<Watched> {
  const counts = { heartbeats: 0, commits: 0 }
  let replicas: Inside['replicas'] = new Map()
  const inner = new InProcessNetwork({ limits, ...systemPorts })
  const network = {
    connect: (name: string): Transport => {
      const transport = inner.connect(name)
      const publish = transport.publish.bind(transport)
      transport.publish = (subject, bytes, replyTo) => {
        sent.push(subject)
        if (subject.includes('.hb.')) counts.heartbeats++
        return publish(subject, bytes, replyTo)
      }
      return transport
    }
  }
  const config: NodeConfig = {
    cluster: 'turns',
    name: 'a',
    caches: { c: { ...SHAPE, indexes: { i: 'range' } } },
    timing: TIMING
  }
  const node = await openNode(config, {
    network,
    openStore,
    onInside: inside => {
      replicas = inside.replicas
    },
    onEvent: ({ type }: MillpondEvent) => {
      if (type === 'store-committed') counts.commits++
    }
  })
  t.teardown(() => node.close().catch(() => {})) // its disk may have gone
  const { outbox, held } = (replicas.get('c') as CacheReplica).replicator
  const batches = () => held.all.reduce((sum, group) => sum + outbox.sequence(group), 0)
  return { node, disk, counts, batches }
}

test('awaited puts let flushes, commits and heartbeats have their turns (SPEC B6, S7)', async t => {
  const { node, counts, batches } = await watched(t)
  const cache = node.cache('c')
  const before = { ...counts, batches: batches() }
  const had = () =>
    counts.heartbeats - before.heartbeats >= 3 && batches() - before.batches >= 3 &&
    counts.commits - before.commits >= 3
  let puts = 0
  for (; puts < IN_VAIN && !had(); puts++) await cache.put(`k${puts % 100}`, { puts }, BUFFERED)
  t.true(had(), `${puts} puts, ${batches()} batches, ${JSON.stringify(counts)}`)
})

const ABORTED = { signal: AbortSignal.abort() }
const refused = (call: Promise<unknown>): Promise<void> => call.then(() => {}, () => {})

for (
  const [title, round] of [
    ['awaited gets', async node => {
      for (let i = 0; i < 100; i++) await node.cache('c').get(`k${i}`)
    }],
    ['getMany', async node => {
      await node.cache('c').getMany(['k1', 'k2', 'k3'])
    }],
    ['getMany of no keys', async node => {
      await node.cache('c').getMany([])
    }],
    ['flushes of nothing', node => node.cache('c').flush()],
    ['refused writes', node => node.cache('c').increment('k1', 'i').catch(() => {})],
    ['flushes that fail', async node => {
      void node.cache('c').increment('k1', 'i')
      await node.cache('c').flush().catch(() => {})
    }],
    ['scans', async node => {
      for await (const { key } of node.cache('c').scan()) key.trim()
    }],
    ['queries', async node => {
      for await (const { key } of node.cache('c').query({ i: { gte: 0 } })) key.trim()
    }],
    ['scans of an unknown node', async node => {
      await node.cache('c').scan({ node: 'b' }).next().catch(() => {})
    }],
    ['queries of an unknown node', async node => {
      await node.cache('c').query({ i: 1 }, { node: 'b' }).next().catch(() => {})
    }],
    ['questions without any time', async node => {
      await node.statusOf('b', { timeoutMs: 0 }).catch(() => {})
    }],
    ['aborted gets', node => refused(node.cache('c').get('k1', ABORTED))],
    ['aborted getMany', node => refused(node.cache('c').getMany(['k1'], ABORTED))],
    ['aborted scans', node => refused(node.cache('c').scan(ABORTED).next())],
    ['aborted queries', node => refused(node.cache('c').query({ i: 1 }, ABORTED).next())],
    ['aborted forgetGroup', node => refused(node.cache('c').forgetGroup('g', ABORTED))],
    ['aborted questions', node => refused(node.statusOf('a', ABORTED))],
    ['aborted consumers', async node => {
      await node.cache('c').consume({ group: 'g', ...ABORTED }).next()
    }],
    ['whenReady', node => node.whenReady()],
    ['consumers', async node => {
      for await (const _ of node.cache('c').consume({ group: 'g', stopWhenIdleMs: 1e-9 })) return
    }]
  ] as ReadonlyArray<readonly [string, (node: MillpondNode) => Promise<void>]>
) {
  test(`${title} in a loop let heartbeats have their turns (SPEC B6)`, async t => {
    const { node, counts } = await watched(t)
    const writes = Array.from(
      { length: 2000 },
      (_, i) => node.cache('c').put(`k${i}`, { i }, BUFFERED)
    )
    await Promise.all(writes)
    const { heartbeats } = counts
    let rounds = 0
    for (; rounds < READS_IN_VAIN && counts.heartbeats - heartbeats < 3; rounds++) await round(node)
    t.true(counts.heartbeats - heartbeats >= 3, `${rounds} rounds`)
  })
}

test('commits that are refused in a loop let heartbeats have their turns (SPEC B6)', async t => {
  const { node, counts } = await watched(t)
  await node.cache('c').put('k', { i: 1 })
  for await (const batch of node.cache('c').consume({ group: 'g' })) {
    const { heartbeats } = counts
    let rounds = 0
    for (; rounds < READS_IN_VAIN && counts.heartbeats - heartbeats < 3; rounds++) {
      await refused(batch.commit(ABORTED))
    }
    t.true(counts.heartbeats - heartbeats >= 3, `${rounds} rounds`)
    break
  }
})

test('a process killed in a loop of awaited puts loses only the last ones (SPEC S7)', async t => {
  const { node, disk, counts } = await watched(t)
  const { commits } = counts
  let lastStored = -1
  for (let i = 0; i < IN_VAIN && counts.commits - commits < 5; i++) {
    await node.cache('c').put('k', { i }, BUFFERED)
    lastStored = i
  }
  disk.crash()
  const again = await watched(t, disk)
  const found = (await again.node.cache('c').get('k'))?.['i']
  t.true(Number(found) > 0 && Number(found) <= lastStored, `${String(found)} of ${lastStored}`)
})

/** A disk whose shards take longer to read than a turn may last. */
function slowDisk (disk: MemoryDisk, atEnd: () => void): () => Store {
  return () => {
    const store = disk.open()
    const shards = store.shards.bind(store)
    store.shards = function* () {
      for (const shard of shards()) {
        const endMs = performance.now() + TURN_BUDGET_MS + 1
        while (performance.now() < endMs) { /* reads */ }
        yield shard
      }
      atEnd()
    }
    return store
  }
}

test(
  'a node that reads its store back gives way, and takes no part before the end (B6, S6)',
  async t => {
    const { node, disk } = await watched(t)
    const keys = Array.from({ length: 200 }, (_, i) => `k${i}`)
    await Promise.all(keys.map(key => node.cache('c').put(key, { key }, { ack: 'durable' })))
    await node.close()
    let turns = 0
    let isOver = false
    const count = (): void => {
      turns++
      if (!isOver) setImmediate(count)
    }
    count()
    const failing = slowDisk(disk, () => {
      throw new StoreError('it ends too soon')
    })
    const sent: string[] = []
    await t.throwsAsync(watched(t, disk, failing, sent), { code: 'STORE' })
    isOver = true
    t.true(turns > SHAPE.shards / 2, `${turns} turns`)
    t.deepEqual(sent.filter(subject => !subject.endsWith('.hello')), [])
    const again = await watched(t, disk, slowDisk(disk, () => {}))
    const records = await again.node.cache('c').getMany(keys)
    t.deepEqual(records, keys.map(key => ({ key })))
  }
)

/** Ports whose clock leaps by so many budgets of a turn with each `work()`. */
function leaping () {
  let workedMs = 0
  const monotonicMs = (): number => performance.now() + workedMs
  const work = (budgets: number): void => {
    workedMs += budgets * TURN_BUDGET_MS
  }
  return { ports: { ...systemPorts, clock: { ...systemPorts.clock, monotonicMs } }, work }
}

/** A node on such ports. */
async function paced (t: ExecutionContext, shape: NodeConfig['caches'][string] = SHAPE) {
  const { ports, work } = leaping()
  const node = await openNode(
    { cluster: 'turns', name: 'a', caches: { c: shape }, timing: { joinWaitMs: 1 } },
    { ports, onEvent () {} }
  )
  t.teardown(() => node.close())
  await node.whenReady()
  await node.cache('c').put('k', { i: 1 })
  return { cache: node.cache('c'), work, turns: timeSlicerOf(guardedPorts(ports)) }
}

/** Counts something in all, and in the turn of the event loop that has most of it. */
function countPerTurn (t: ExecutionContext) {
  let inTurn = 0
  const look = (): void => {
    inTurn = 0
    next = setImmediate(look)
  }
  let next = setImmediate(look)
  t.teardown(() => clearImmediate(next))
  return {
    all: 0,
    most: 0,
    add (): void {
      this.all++
      this.most = Math.max(this.most, ++inTurn)
    }
  }
}

test.serial('a node gives way between its stores, its connection and its join (B6)', async t => {
  const { ports, work } = leaping()
  const perTurn = countPerTurn(t)
  const step = <T>(result: T): T => {
    perTurn.add()
    work(1)
    return result
  }
  const inner = new InProcessNetwork({ limits, ...ports })
  const connect = (name: string): Transport => {
    const transport = inner.connect(name)
    const publish = transport.publish.bind(transport)
    transport.publish = (subject, bytes, replyTo) => {
      transport.publish = publish
      return step(publish(subject, bytes, replyTo))
    }
    return step(transport)
  }
  const node = await openNode(
    { cluster: 'turns', name: 'a', caches: { c: SHAPE, d: SHAPE }, timing: { joinWaitMs: 1 } },
    { ports, network: { connect }, openStore: () => step(new MemoryDisk().open()) }
  )
  t.teardown(() => node.close())
  t.like(perTurn, { all: 4, most: 1 })
})

test.serial('a scan begins with a small page, and decodes it in another turn (B6)', async t => {
  const perTurn = countPerTurn(t) // first: it must see a turn begin before the node's timer does
  const { cache, work } = await paced(t, { shards: 1, groups: 1, replicas: 1 })
  const records = 3 * limits.maxRecordsPerPiece
  await Promise.all(
    Array.from({ length: records - 1 }, (_, i) => cache.put(`k${i}`, { i }, BUFFERED))
  )
  await cache.flush() // or its timers would begin to count each turn for the scan
  const answer = Reflect.get(RequestServer.prototype, 'answer')
  const answers = mock.method(RequestServer.prototype, 'answer', function (
    this: RequestServer,
    request: unknown
  ) {
    perTurn.add()
    work(1)
    return answer.call(this, request)
  }).mock
  t.teardown(() => answers.restore())
  const pages: number[] = []
  for await (const _ of cache.scan()) {
    if (pages.length < answers.callCount()) {
      perTurn.add()
      work(1)
      pages.push(0)
    }
    pages.push((pages.pop() ?? 0) + 1)
  }
  t.deepEqual(pages, [limits.maxRecordsPerPiece, 2 * limits.maxRecordsPerPiece])
  t.is(perTurn.most, 1)
})

for (const kind of ['put', 'get', 'increment'] as const) {
  test.serial(`thousands of loops of ${kind} share the budget of a turn (SPEC B6)`, async t => {
    const { cache, work, turns } = await paced(t)
    const patient = { ...BUFFERED, timeoutMs: intervals.maxCallTimeoutMs }
    const [loops, rounds, callsPerBudget] = [3000, 4, 100]
    const call = {
      put: (key: string) => cache.put(key, { i: 1 }, patient),
      get: (key: string) => cache.get(key, { timeoutMs: patient.timeoutMs }),
      increment: (key: string) => cache.increment(key, 'n', 1, patient)
    }[kind]
    const perTurn = countPerTurn(t)
    turns.isOver()
    work(1) // so that all loops have to wait
    const running = Array.from({ length: loops }, async (_, i) => {
      await call(`k${i}`) // these are made at once
      for (let round = 0; round < rounds; round++) {
        perTurn.add()
        work(1 / callsPerBudget)
        await call(`k${i}`)
      }
    })
    await Promise.all(running)
    t.true(perTurn.most <= 4 * callsPerBudget, `${perTurn.most} calls in one turn`)
  })
}

for (const kind of ['scan', 'query'] as const) {
  test.serial(`a loop over a large page of a ${kind} gives way (SPEC B6)`, async t => {
    const shape = { shards: 1, groups: 1, replicas: 1, indexes: { i: 'range' } } as const
    const { cache, work } = await paced(t, shape)
    const records = limits.maxQueryCandidates
    await Promise.all(
      Array.from({ length: records - 1 }, (_, i) => cache.put(`k${i}`, { i }, BUFFERED))
    )
    const perTurn = countPerTurn(t)
    for await (const _ of kind === 'scan' ? cache.scan() : cache.query({ i: { gte: 0 } })) {
      perTurn.add()
      work(1 / 100)
    }
    t.is(perTurn.all, records)
    t.true(perTurn.most <= 2 * limits.maxRecordsPerPiece, `${perTurn.most} records in one turn`)
  })
}

test.serial('a read behind many others ends with its time or its signal (SPEC K5)', async t => {
  const { cache, work, turns } = await paced(t)
  let served = 0
  const backlog = Array.from({ length: 200 }, () =>
    turns.run(() => {
      served++
      work(1)
    }))
  const timeoutMs = 10 * TURN_BUDGET_MS
  const ending = new AbortController()
  const reads = [
    t.throwsAsync(cache.getMany(['k'], { timeoutMs }), { code: 'TIMEOUT' }),
    t.throwsAsync(cache.scan({ timeoutMs }).next(), { code: 'TIMEOUT' }),
    t.throwsAsync(cache.getMany(['k'], { signal: ending.signal }), { code: 'ABORTED' }),
    t.throwsAsync(cache.scan({ signal: ending.signal }).next(), { code: 'ABORTED' })
  ]
  await nextTurn()
  ending.abort()
  t.deepEqual(await cache.getMany(['k'], { timeoutMs: 0 }), [{ i: 1 }], 'it asks for no time')
  await Promise.all(reads)
  t.true(served < 20, `${served} others were served before`)
  await Promise.all(backlog)
})
