/** Mappings of messages, and the configuration of a bridge. */
import { pipeline } from 'node:stream/promises'
import test, { type ExecutionContext } from 'ava'
import { Bridge, MapMessages, Sink, type BridgeConfig, type MessageMapping,
  type SourceMessage } from '../../../connectors/index.js'
import { openBridgeNode } from './support.js'

const AT = Date.UTC(2026, 0, 1)

/** Messages of one partition and one timestamp. A pair has a key, and undefined is a tombstone. */
function logOf (...values: Array<object | string | [string, object | undefined]>): SourceMessage[] {
  return values.map((given, offset) => {
    const [key, value] = Array.isArray(given) ? given as [string, unknown] : [undefined, given]
    return {
      subject: 'shop.eu.sales',
      key: key === undefined ? key : Buffer.from(key),
      value: value === undefined
        ? value
        : Buffer.from(typeof value === 'string' ? value : JSON.stringify(value)),
      at: AT,
      position: { source: 'sales', partition: 0, offset }
    }
  })
}

async function open (t: ExecutionContext, mapping: MessageMapping | MessageMapping[]) {
  const { main, records } = await openBridgeNode(t)
  const reasons: string[] = []
  const onFailed = (error: Error) => reasons.push(error.message)
  const write = async (messages: readonly SourceMessage[]) => {
    await pipeline(messages, new MapMessages(mapping, { onFailed }), new Sink(main))
    return await records()
  }
  return { write, reasons }
}

test('mapped messages give the same records however they are repeated (SPEC P12)', async t => {
  const { write } = await open(t, {
    key: 'item.sku',
    fields: { price: 'offers.0.price', dotted: '/a.b', region: '$subject.1' },
    counters: { sold: 'units', orders: 1 },
    sets: { tags: 'tags' }
  })
  const log = logOf(
    { item: { sku: 7 }, offers: [{ price: 1 }], units: 2, tags: ['new', 'red'], 'a.b': null },
    { item: { sku: '7' }, offers: [{ price: 3 }], units: -5, tags: 'sale' },
    { item: { sku: 7 }, offers: [{ price: 2 }], units: null }
  )
  const fields = { price: 2, dotted: null, region: 'eu', sold: -3, orders: 3 }
  const expected = { 7: { ...fields, tags: ['new', 'red', 'sale'] } }
  t.deepEqual(await write(log.toReversed()), expected)
  t.deepEqual(await write([...log, ...log.slice(0, 2)]), expected)
})

test('deletes and writes of one timestamp keep the order of their partition', async t => {
  const { write } = await open(t, { key: '$key', fields: ['n'] })
  const log = logOf(
    ['gone', { n: 1 }],
    ['gone', undefined],
    ['back', { n: 1 }],
    ['back', undefined],
    ['back', { n: 2 }],
    ['back', undefined],
    ['back', { n: 3 }],
    ['back', { n: 4 }]
  )
  for (let from = 0; from < log.length; from++) {
    t.deepEqual(await write(log.slice(from)), { back: { n: 4 } }, `from ${from}`)
  }
})

test('a restart between messages of one timestamp changes nothing (SPEC P12)', async t => {
  for (const isReversed of [false, true]) {
    const { write } = await open(t, { key: '$key' })
    const log = logOf(
      ...[undefined, { n: 1 }, undefined].map(it => ['gone', it] as [string, object | undefined]),
      ['back', undefined],
      ['back', { n: 1 }],
      ['back', { n: 2 }]
    )
    for (const message of isReversed ? log.toReversed() : log) await write([message])
    t.deepEqual(await write([]), { back: { n: 2 } })
    t.deepEqual(await write(log), { back: { n: 2 } })
  }
})

test('operations with the time of a delete survive it in any order', async t => {
  const log = logOf(['a', { n: 1, s: ['x', null] }], ['a', undefined])
  for (const messages of [log, log.toReversed()]) {
    const mapping = { key: '$key', fields: ['n'], counters: { count: 1 }, sets: { s: 's' } }
    const { write } = await open(t, mapping)
    t.deepEqual(await write(messages), { a: { count: 1, s: ['x'] } })
  }
})

test('with a sequence, a delete ends all writes of its time', async t => {
  const { write } = await open(t, { key: '$key', sequence: 'n' })
  t.deepEqual(await write(logOf(['a', { n: 1 }], ['a', undefined], ['a', { n: 1 }])), {})
})

test('with a mapped time, a tombstone needs tombstoneAt', async t => {
  const mapping = { key: '$key', at: 'time', fields: ['n'] }
  const log = logOf(['a', { n: 1, time: AT - 1 }], ['a', undefined])
  const { write, reasons } = await open(t, mapping)
  t.deepEqual(await write(log), { a: { n: 1 } })
  t.regex(reasons.join(), /has no time.*set tombstoneAt/)
  t.deepEqual(await (await open(t, { ...mapping, tombstoneAt: 'timestamp' })).write(log), {})
})

test('a tombstone skips the mappings whose key is in the body', async t => {
  const { write } = await open(t, [{ key: 'kind', counters: { n: 1 } }, { key: '$key' }])
  t.deepEqual(await write(logOf(['a', { kind: 'x' }], ['a', undefined])), { x: { n: 1 } })
})

test('a write one microsecond after a delete stands', async t => {
  const { write } = await open(t, { key: '$key' })
  const log = logOf(['a', undefined], ['a', { n: 1 }]).map((it, i) => ({
    ...it,
    at: AT + i / 1000
  }))
  t.deepEqual(await write(log), { a: { n: 1 } })
})

test('an id and a sequence make up for a producer that repeats itself', async t => {
  const { write } = await open(t, {
    key: 'k',
    at: 'time',
    id: 'row',
    sequence: 'row',
    fields: ['price'],
    counters: { sold: 'units' },
    deleteWhen: { op: 'delete' }
  })
  const sale = (k: string, row: number) => ({ k, row, time: '2026-01-01', price: row, units: 10 })
  const delisted = { k: 'b', op: 'delete', time: '2026-01-02' }
  t.deepEqual(
    await write(logOf(sale('a', 2), sale('a', 1), delisted, sale('b', 3), sale('a', 1))),
    {
      a: { price: 2, sold: 20 }
    }
  )
})

test('large integers keep their digits, and the parts of keys stay apart', async t => {
  const { write } = await open(t, { key: ['a', 'b'], keyPrefix: 'p ', fields: ['n'] })
  const large = '{"a":9007199254740993,"b":1,"n":9007199254740995}'
  t.deepEqual(await write(logOf(large, { a: 'x:', b: 'y', n: 1 }, { a: 'x', b: ':y', n: 2 })), {
    'p 9007199254740993:1': { n: '9007199254740995' },
    'p x\\::y': { n: 1 },
    'p x:\\:y': { n: 2 }
  })
})

test('two mappings that add to one counter both count', async t => {
  const { write } = await open(t, ['home', 'away'].map(key => ({ key, counters: { games: 1 } })))
  t.deepEqual(await write(logOf({ home: 'a', away: 'b' }, { home: 'a', away: 'a' })), {
    a: { games: 3 },
    b: { games: 1 }
  })
})

test('an unusable message writes nothing, and has its reason', async t => {
  const mapping = { key: 'k', at: 't', fields: ['n'], counters: { c: 'by' }, sets: { s: 's' } }
  const { write, reasons } = await open(t, mapping)
  const good = { k: 'a', t: AT, n: 1 }
  const cases: Array<[object | string, RegExp]> = [
    ['{"k":', /is not JSON/],
    ['', /is not JSON/],
    [['a', undefined], /is a tombstone/],
    ['[1]', /must be a JSON object/],
    [{ ...good, k: undefined }, /has no k/],
    [{ ...good, k: 1.5 }, /k must be a text/],
    [{ ...good, t: undefined }, /has no t/],
    [{ ...good, t: '1/2/2026' }, /t is not an event time.*give atFormat/],
    [{ ...good, t: Date.now() + 7_200_000 }, /s ahead of the clock/],
    [{ ...good, by: '3' }, /by must be a number/],
    [`{"k":"a","t":${AT},"by":9007199254740993}`, /by must be a number/],
    [{ ...good, s: [{}] }, /s must be a text/],
    [{ k: 'a', t: AT }, /none of the mapped values/],
    [{ ...good, n: 'x'.repeat(2 ** 20) }, /has more than 1048576 bytes/]
  ]
  t.deepEqual(await write(logOf(...cases.map(([value]) => value))), {})
  for (const [i, [, reason]] of cases.entries()) t.regex(reasons[i] ?? '', reason)
})

test('a wrong setting of a bridge is named, and no secret is', t => {
  const kafka = { brokers: ['127.0.0.1:9092'], topics: ['a'], group: 'g' }
  const good = { cache: 'main', from: { kafka }, mapping: { key: 'k' } }
  const withKafka = (more: object) => ({ ...good, from: { kafka: { ...kafka, ...more } } })
  const withMapping = (more: object) => ({ ...good, mapping: { key: 'k', ...more } })
  t.notThrows(() => new Bridge(good))
  for (
    const [config, message] of [
      [{ ...good, to: {} }, /either "from".*or "to"/],
      [{ ...good, from: {} }, /from: give exactly one of kafka, jetstream, subject/],
      [{ ...good, mapping: undefined }, /exactly one of mapping, debezium/],
      [{ ...good, deadLetter: 'd' }, /deadLetter is not a setting.*deadLetters/],
      [{ ...good, deadLetters: 'main' }, /Name another cache/],
      [{ ...good, ack: 'buffered' }, /ack must be "in-sync"/],
      [withKafka({ brokers: ['a:1,b:2'] }), /brokers\.0: give one broker/],
      [withKafka({ sasl: 'me:secret' }), /sasl must be an object.*got a string$/],
      [withKafka({ sasl: { mechanism: 'PLAIN', user: 'me' } }), /give user with either pass/],
      [withMapping({ counter: {} }), /mapping\.counter is not a setting.*counters/],
      [withMapping({ fields: ['a[0]'] }), /is not a path/],
      [withMapping({ fields: ['a.n', 'b.n'] }), /names the field n twice/],
      [withMapping({ at: 't', atZone: 'Mars' }), /atZone "Mars"/],
      [{ cache: 'main', group: 'g', to: { postgres: 'postgres://me:secret@h' } }, /got a string$/]
    ] as const
  ) t.throws(() => new Bridge(config as BridgeConfig), { code: 'CONFIG_INVALID', message })
})
