/** Contexts on their way along a record: through coalescing, replicas and backlogs. */
import test from 'ava'
import { encodeCbor } from '../../../engine/base/cbor.js'
import { createNetwork, limits, limitsWith, type Cache, type Change } from '../../../index.js'
import { decodePart, encodeParts } from '../../../replication/transport/envelope.js'
import { waitFor } from '../../../verification/testing/support.js'
import { linksOf, next, puts, spans, tapped, traced, writesOf } from './traced.js'

function keysOfOneShard (cache: Cache, count: number): string[] {
  const keys = Array.from({ length: count * 40 }, (_, i) => `k${i}`)
  return keys.filter(key => cache.shardOf(key) === 0).slice(0, count)
}

test.serial('each replica reports the last writes since the change before (SPEC O3)', async t => {
  const cluster = traced(t, { network: createNetwork() })
  const replicas = await cluster.nodes(['a', 'b'], true)
  const [writer, plain] = [await cluster.client('w', true), await cluster.client('p', false)]
  const delivered = () =>
    Promise.all(replicas.map(async (cache, i) => writesOf((await next(cache, `g${i}`))[0])))

  await Promise.all(Array.from({ length: 20 }, (_, n) => writer.put('k', { n }, { ack: 'all' })))
  const last = puts().slice(-limits.maxTracesPerRecord)
  t.deepEqual(await delivered(), [last, last])
  t.deepEqual(spans('receive prices').map(linksOf), [last, last])

  await writer.put('k', { n: 20 })
  await plain.put('k', { n: 21 }, { ack: 'all' })
  t.deepEqual(await delivered(), [puts().slice(20), puts().slice(20)])

  await writer.put('k', { n: 0 }, { at: Date.now() - 60_000 })
  await writer.put('other', { n: 0 }, { ack: 'all' })
  await delivered()
  for (const cache of replicas) await cache.flush()
  await plain.put('k', { n: 22 }, { ack: 'all' })
  t.deepEqual(await delivered(), [[], []], 'the late event has changed nothing')
})

test.serial('in a backlog each context comes once, overwritten or not (SPEC O3)', async t => {
  const cluster = traced(t, { network: createNetwork() })
  const [node] = await cluster.nodes(['a'], true) as [Cache]
  const plain = await cluster.client('p', false)
  const [hot = '', moved = '', ...others] = keysOfOneShard(node, 12)
  for (const key of [hot, moved]) await node.put(key, { n: 0 })
  await node.flush()
  for (const key of [...others, moved]) await plain.put(key, { n: 1 })
  const changes: Change[] = []
  for await (const batch of node.consume({ group: 'g', batchSize: 2 })) {
    if (changes.push(...batch.changes) === 2) await plain.put(hot, { n: 2 })
    if (batch.isCaughtUp) break
  }
  const of = (key: string) => changes.filter(change => change.key === key).map(writesOf)
  t.deepEqual(of(moved), [[puts()[1]]])
  t.deepEqual(of(hot), [[puts()[0]], []])
})

test.serial('changes that wait for a busy handler join their contexts (SPEC O3)', async t => {
  const [cache] = await traced(t, {}).nodes(['a'], true) as [Cache]
  let release = (): void => {}
  const released = new Promise<void>(resolve => release = resolve)
  const handling = cache.handle({ group: 'g', concurrency: 2 }, () => released)
  const count = limits.maxTracesPerRecord + 3
  for (let n = 1; n <= count; n++) {
    await cache.put('k', { n })
    await waitFor(() => spans('receive prices').length === n, 'the change to be read')
  }
  release()
  await waitFor(() => spans('process prices').length === 2, 'both calls')
  await handling.drain()
  t.deepEqual(spans('process prices').map(linksOf), [puts().slice(0, 1), puts().slice(3)])
  t.is(spans('process prices')[1]?.parentSpanContext?.spanId, puts().at(-1))
})

test.serial('a batch of deltas that is sent again has its contexts (SPEC O3)', async t => {
  let lost = 0
  const network = tapped((_, subject, bytes) =>
    subject.includes('.d.a.') && Buffer.from(bytes).includes('traces') && lost++ === 0
      ? undefined
      : bytes
  )
  const [a, b] = await traced(t, { network }).nodes(['a', 'b'], true) as [Cache, Cache]
  await a.put('k', { n: 1 }, { ack: 'all' })
  t.true(lost > 0)
  t.deepEqual(writesOf((await next(b, 'g'))[0]), puts())
})

test.serial('a node that fetches a record does not get its contexts (SPEC O4)', async t => {
  const cluster = traced(t, { network: createNetwork() })
  const [a] = await cluster.nodes(['a'], true) as [Cache]
  await a.put('k', { n: 1 })
  await a.flush()
  const [b] = await cluster.nodes(['b'], true) as [Cache]
  const [[atA], [atB]] = [await next(a, 'ga'), await next(b, 'gb')]
  t.deepEqual([atA?.fields, atB?.fields], [{ n: 1 }, { n: 1 }])
  t.deepEqual([writesOf(atA), writesOf(atB)], [puts(), []])
})

/** Changes each part `traces` of a message, but for the wish of a poll. @returns how many */
function spoil (value: unknown, traces: unknown): number {
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return 0
  if (!('traces' in value) || value.traces === true) {
    return Object.values(value).reduce((sum: number, part) => sum + spoil(part, traces), 0)
  }
  // A build passes over a name that it does not know: so does an earlier one over `traces`.
  if (traces === undefined) Object.assign(value, { tracesOfLaterBuilds: value.traces })
  value.traces = traces
  if (traces === undefined) delete value.traces
  return 1
}

for (
  const [what, traces] of [['unknown to their receiver', undefined], ['malformed', [[0, 'x']]]]
) {
  test.serial(`contexts that are ${String(what)} cost no write or change (SPEC O5)`, async t => {
    let where = ''
    let spoiled = 0
    const network = tapped((value, subject, bytes) => {
      if (!subject.includes(where) || spoil(value, traces) === 0) return bytes
      spoiled++
      const { kind, id } = decodePart(bytes, subject, limits)
      return encodeParts(kind, id, encodeCbor(value), Infinity, subject, limits)[0]
    })
    const cluster = traced(t, { network })
    const [a, b] = await cluster.nodes(['a', 'b'], true) as [Cache, Cache]
    const client = await cluster.client('c', true)
    const hops = [['.w.', client, a], ['.d.', a, b], ['_INBOX', a, client]] as const
    for (const [i, [subject, writer, reader]] of hops.entries()) {
      where = subject
      spoiled = 0
      await writer.put(`k${i}`, { i }, { ack: 'all' })
      const changes = await next(reader, `g${i}`, i + 1)
      const change = changes.find(({ key }) => key === `k${i}`)
      t.deepEqual([change?.fields, writesOf(change), spoiled > 0], [{ i }, [], true], subject)
    }
  })
}

test.serial('of one flush only so many contexts are kept, and all writes (SPEC O4)', async t => {
  const small = limitsWith({ maxTracesPerFlush: 2 })
  const [cache] = await traced(t, { limits: small }).nodes(['a'], true) as [Cache]
  for (const keys of [['a', 'b', 'c'], ['d', 'e', 'f']]) {
    await cache.putMany(keys.map(key => [key, { n: 1 }]))
    await cache.flush()
    const changes = await next(cache, 'g', 3)
    const kept = changes.filter(({ traceparents }) => traceparents).map(({ key }) => key)
    t.deepEqual(kept.sort(), keys.slice(0, 2))
  }
})
