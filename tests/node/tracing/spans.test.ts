/** The spans of writes and deliveries, as an SDK is given them. */
import { once } from 'node:events'
import { context, SpanKind, SpanStatusCode, trace } from '@opentelemetry/api'
import * as conventions from '@opentelemetry/semantic-conventions/incubating'
import test from 'ava'
import { createNetwork, limitsWith, openNode, type Cache } from '../../../index.js'
import manifest from '../../../package.json' with { type: 'json' }
import { waitFor } from '../../../verification/testing/support.js'
import { idOf, linksOf, next, sdk, spans, tapped, traced, tracer, writesOf } from './traced.js'

const hasTraces = (bytes: Uint8Array): boolean => Buffer.from(bytes).includes('traces')

test.serial('without the option there is no span, and no word of it is sent (SPEC O1)', async t => {
  let marked = 0
  const network = tapped((_, __, bytes) => {
    if (hasTraces(bytes)) marked++
    return bytes
  })
  const cluster = traced(t, { network })
  await cluster.nodes(['a', 'b'], false)
  const plain = await cluster.client('plain', false)
  await tracer.startActiveSpan('outer', async () => {
    await plain.put('k', { n: 1 }, { ack: 'all' })
    await plain.increment('k', 'count', 1, { ack: 'all' })
    t.false('traceparents' in ((await next(plain, 'g'))[0] ?? {}))
  })
  t.deepEqual([spans().length, marked], [0, 0])

  const writer = await cluster.client('writer', true)
  const unsampled = { traceId: 'a'.repeat(32), spanId: 'b'.repeat(16), traceFlags: 0 }
  const put = () => writer.put('k', { n: 2 }, { ack: 'all' })
  await context.with(trace.setSpanContext(context.active(), unsampled), put)
  t.deepEqual([spans().length, marked], [0, 0], 'nor of a write that is not sampled')
  await put()
  t.true(marked >= 2, 'a sampled write is seen on its way to both holders')
  t.false('traceparents' in ((await next(plain, 'g'))[0] ?? {}))
})

test.serial('the option is true or false (SPEC O1)', async t => {
  const opening = openNode({ cluster: 'c', caches: { c: {} } }, { tracing: 'yes' as never })
  await t.throwsAsync(opening, { instanceOf: TypeError, message: /tracing must be true or false/ })
})

test.serial('a trace by the conventions leads from put to handler (SPEC O2, O6)', async t => {
  const cluster = traced(t, { network: createNetwork() })
  await cluster.nodes(['a'], true)
  const cache = await cluster.client('shop', true)
  await tracer.startActiveSpan(
    'outer',
    span => cache.put('secret', { n: 1 }).then(() => span.end())
  )
  const handling = cache.handle({ group: 'g', backoffMs: 1 }, async (_, { attempt }) => {
    if (attempt === 1) throw new RangeError('secret')
    await Promise.resolve()
    tracer.startSpan('inner').end()
  })
  await waitFor(() => spans('process prices').length === 2, 'two attempts')
  await handling.drain()

  const own = spans().filter(({ instrumentationScope }) => instrumentationScope.name === 'millpond')
  const nameOf = (id?: string) => spans().find(span => idOf(span) === id)?.name
  t.deepEqual(
    own.map(
      span => [span.name, SpanKind[span.kind], span.attributes['messaging.operation.type'],
        nameOf(span.parentSpanContext?.spanId), linksOf(span).map(nameOf)]
    ),
    [
      ['take prices', 'SERVER', undefined, 'put prices', ['put prices']],
      ['forward prices', 'CLIENT', undefined, 'put prices', ['put prices']],
      ['put prices', 'PRODUCER', 'send', 'outer', []],
      ['receive prices', 'CLIENT', 'receive', undefined, ['put prices']],
      ['process prices', 'CONSUMER', 'process', 'put prices', ['put prices']],
      ['process prices', 'CONSUMER', 'process', 'put prices', ['put prices']]
    ]
  )
  const [failed, done] = spans('process prices')
  t.is(spans('inner')[0]?.parentSpanContext?.spanId, idOf(done))
  t.deepEqual(
    [failed?.status.code, done?.status.code],
    [SpanStatusCode.ERROR, SpanStatusCode.UNSET]
  )
  t.deepEqual(
    { ...failed?.attributes },
    {
      [conventions.ATTR_MESSAGING_SYSTEM]: 'millpond',
      [conventions.ATTR_MESSAGING_OPERATION_NAME]: 'process',
      [conventions.ATTR_MESSAGING_OPERATION_TYPE]:
        conventions.MESSAGING_OPERATION_TYPE_VALUE_PROCESS,
      [conventions.ATTR_MESSAGING_DESTINATION_NAME]: 'prices',
      [conventions.ATTR_MESSAGING_DESTINATION_PARTITION_ID]: String(cache.shardOf('secret')),
      [conventions.ATTR_MESSAGING_CONSUMER_GROUP_NAME]: 'g',
      [conventions.ATTR_MESSAGING_CLIENT_ID]: 'shop',
      [conventions.ATTR_ERROR_TYPE]: 'RangeError',
      'millpond.cluster': 'traced',
      'millpond.attempt': 1
    }
  )
  const version = manifest.devDependencies['@opentelemetry/semantic-conventions']
  const known = new Set<unknown>(Object.values(conventions))
  for (const { attributes, status, events, instrumentationScope } of own) {
    t.is(instrumentationScope.schemaUrl, `https://opentelemetry.io/schemas/${version}`)
    t.true(Object.keys(attributes).every(name => known.has(name) || name.startsWith('millpond.')))
    t.notRegex(JSON.stringify([attributes, status, events]), /secret/)
  }
})

test.serial('each kind of write has a span, which reports its failure (SPEC O2)', async t => {
  const cluster = traced(t, { network: createNetwork() })
  await cluster.nodes(['a'], false)
  const cache = await cluster.client('shop', true)
  await cache.replace('replaced', { n: 1 })
  await cache.put('unset', { n: 1 })
  await cache.unset('unset', ['n'])
  await cache.delete('deleted')
  await cache.increment('counted', 'n')
  await cache.patch('patched', { n: { value: 1, sequence: 1 } })
  await cache.putMany([['one', { n: 1 }], ['two', { n: 2 }]])
  await t.throwsAsync(cache.put('counted', { n: 1 }), { code: 'FIELD_KIND' })
  t.throws(() => cache.put('one', { n: 3 }, { ack: 3 }))
  const writes = spans().filter(({ kind }) => kind === SpanKind.PRODUCER)
  t.deepEqual(
    writes.map(({ attributes: of }) =>
      [of['messaging.operation.name'], of['messaging.batch.message_count'], of['error.type']]
        .join(' ').trim()
    ),
    ['replace', 'put', 'unset', 'delete', 'increment', 'patch 1', 'put 2', 'put  FIELD_KIND',
      'put  CONFIG_INVALID']
  )
  const ids = writes.map(idOf)
  const delivered = (await next(cache, 'g', 7))
    .map(change => [change.key, writesOf(change).map(id => ids.indexOf(id))])
  t.deepEqual(
    Object.fromEntries(delivered),
    { replaced: [0], unset: [1, 2], deleted: [3], counted: [4], patched: [5], one: [6], two: [6] },
    'a write that was refused is in no change'
  )
})

test.serial('the span of a batch has a bounded number of links (SPEC O4)', async t => {
  const limits = limitsWith({ maxLinksPerSpan: 3 })
  const [cache] = await traced(t, { limits }).nodes(['a'], true) as [Cache]
  for (let n = 0; n < 5; n++) await cache.put('k', { n })
  t.is(writesOf((await next(cache, 'g'))[0]).length, 5)
  t.is(linksOf(spans('receive prices')[0]).length, 3)
})

test.serial('an SDK that throws costs spans, and no write or delivery (SPEC O5)', async t => {
  const [cache] = await traced(t, {}).nodes(['a'], true) as [Cache]
  const warned = once(process, 'warning')
  sdk.isBroken = true
  t.teardown(() => void (sdk.isBroken = false))
  await cache.put('k', { n: 1 })
  const keys: string[] = []
  const handling = cache.handle({ group: 'g' }, ({ key }) => void keys.push(key))
  await waitFor(() => keys.length > 0, 'the delivery')
  await handling.drain()
  t.regex(String((await warned)[0]), /tracing failed: a broken processor/)
})
