/** Bridges from and to a real nats-server with JetStream. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { jetstreamManager, type JetStreamManager } from '@nats-io/jetstream'
import { connect, type NatsConnection } from '@nats-io/transport-node'
import test from 'ava'
import { JetStreamSource, Mark } from '../../../connectors/index.js'
import { startNatsServer, type NatsServer } from '../../support/nats-server.js'
import { becomes, openBridgeNode } from './support.js'

const folder = mkdtempSync(join(tmpdir(), 'millpond-jetstream-'))
let server: NatsServer
let connection: NatsConnection
let manager: JetStreamManager
let nats: { servers: string }

test.before(async () => {
  server = await startNatsServer({ config: `jetstream { store_dir: ${JSON.stringify(folder)} }` })
  nats = { servers: server.url }
  connection = await connect(nats)
  manager = await jetstreamManager(connection)
})
test.after.always(async () => {
  await connection.close()
  await server.stop()
  rmSync(folder, { recursive: true })
})

const addStream = (name: string, more = {}) =>
  manager.streams.add({ name, subjects: [`${name}.>`], ...more })
const publish = (stream: string, values: readonly unknown[]) =>
  Promise.all(values.map(it => manager.jetstream().publish(`${stream}.x`, JSON.stringify(it))))
const from = (stream: string, consumer = 'bridge') => ({
  cache: 'main',
  from: { jetstream: { nats, stream, consumer, ackWaitMs: 1000 } },
  mapping: { key: 'k', fields: ['n'], counters: { count: 1 } }
})
const sales = (count: number) => Array.from({ length: count }, (_, n) => ({ k: 'a', n }))
const unacknowledged = async (stream: string, consumer = 'bridge') => {
  const info = await manager.consumers.info(stream, consumer)
  return info.num_pending + info.num_ack_pending
}

// Two serial tests: other tests can block this process for longer than the server waits.
test.serial('two bridges share a stream, and a replay changes nothing (SPEC P12)', async t => {
  const { start, records } = await openBridgeNode(t)
  await addStream('shared')
  const both = [start(from('shared')), start(from('shared'))]
  await Promise.all(both.map(it => it.ready()))
  await publish('shared', sales(5000))
  await becomes(t, () => unacknowledged('shared'), 0)
  await Promise.all(both.map(it => it.stop()))
  t.deepEqual(await records(), { a: { n: 4999, count: 5000 } })
  await start(from('shared', 'replay')).ready()
  await becomes(t, () => unacknowledged('shared', 'replay'), 0)
  t.deepEqual(await records(), { a: { n: 4999, count: 5000 } })
})

test.serial('a stalled pipeline holds few messages, and none is delivered again', async t => {
  await addStream('slow')
  await publish('slow', sales(5000))
  const source = new JetStreamSource({ nats, stream: 'slow', consumer: 'bridge', ackWaitMs: 4000 })
  t.teardown(() => void source.destroy())
  let read = 0
  for await (const item of source) {
    if (item instanceof Mark) await item.commit()
    else if (++read === 5000) source.stop()
    else if (read === 1) {
      await sleep(5000)
      t.true((await manager.consumers.info('slow', 'bridge')).num_ack_pending <= 3000)
    }
  }
  t.is((await manager.consumers.info('slow', 'bridge')).delivered.consumer_seq, 5000)
  await becomes(t, () => unacknowledged('slow'), 0)
})

test('a source that waits for a commit adds no marks by time', async t => {
  await addStream('marks')
  const source = new JetStreamSource({ nats, stream: 'marks', consumer: 'bridge' })
  t.teardown(() => void source.destroy())
  const marks: Mark[] = []
  source.on('data', (item: unknown) => item instanceof Mark && marks.push(item))
  for (let count = 1; count <= 3; count++) {
    await publish('marks', sales(1))
    await becomes(t, () => source.counts.read, count)
    await sleep(400)
  }
  t.is(marks.length, 1)
  await marks[0]?.commit()
  await becomes(t, () => marks.length, 2)
  await marks[1]?.commit()
  await becomes(t, () => unacknowledged('marks'), 0)
})

test('the messages of a recreated stream count, although their numbers repeat', async t => {
  const { start, records } = await openBridgeNode(t)
  await addStream('again')
  await publish('again', sales(3))
  start(from('again'))
  await becomes(t, records, { a: { n: 2, count: 3 } })
  await manager.streams.delete('again')
  await addStream('again')
  await publish('again', sales(2))
  await becomes(t, records, { a: { n: 1, count: 5 } })
})

test('an unusable message stops a bridge until it has dead letters (SPEC P12)', async t => {
  const { start, records, letters, main } = await openBridgeNode(t)
  await addStream('bad')
  await main.put('plain', { count: 'text' })
  await publish('bad', [{ k: 'a', n: 1 }, { n: 2 }, { k: 'plain' }, { k: 'a', n: 3 }])
  await t.throwsAsync(start(from('bad')).ended, {
    code: 'VALUE_REFUSED',
    message: /stopped at offset 2 of bad@.*has no k.*deadLetters/
  })
  t.is(await unacknowledged('bad'), 4)
  for (const consumer of ['bridge', 'replay']) {
    await start({ ...from('bad', consumer), deadLetters: 'dead' }).ready()
    await becomes(t, () => unacknowledged('bad', consumer), 0)
    t.deepEqual((await records())['a'], { n: 3, count: 2 })
    const found = await letters()
    t.deepEqual(found.map(it => it['code'] as string).sort(), ['FIELD_KIND', 'VALUE_REFUSED'])
    t.like(found.find(it => 'message' in it), {
      reason: 'the message has no k',
      message: '{"n":2}',
      subject: 'bad.x',
      offset: 2
    })
  }
})

test('the letters of future and oversized messages have their place', async t => {
  const { start, records, letters } = await openBridgeNode(t)
  await addStream('odd')
  const time = Date.now()
  const large = { k: 'b', n: 'x'.repeat(400_000), time }
  await publish('odd', [{ k: 'a', n: 1, time: time + 7_200_000 }, large, large, {
    k: 'c',
    n: 1,
    time
  }])
  const mapping = { key: 'k', at: 'time', fields: ['n'] }
  start({ ...from('odd'), mapping, deadLetters: 'dead' })
  await becomes(t, records, { c: { n: 1 } })
  await becomes(t, () => unacknowledged('odd'), 0)
  t.like((await letters()).sort((a, b) => Number(a['offset']) - Number(b['offset'])), [
    { code: 'VERSION_IN_FUTURE', offset: 1 },
    { code: 'LIMIT_EXCEEDED', key: 'b', offset: 2 },
    { code: 'LIMIT_EXCEEDED', key: 'b', offset: 3 }
  ])
})

test('dead letters have the write concern of the bridge', async t => {
  const { start, dead } = await openBridgeNode(t)
  const [replace, concerns] = [dead.replace.bind(dead), [] as unknown[]]
  dead.replace = (key, fields, options) => {
    concerns.push(options?.ack)
    return replace(key, fields) // a single node cannot meet that concern
  }
  await addStream('concern')
  await publish('concern', [{}])
  start({ ...from('concern'), ack: 'all', deadLetters: 'dead' })
  await becomes(t, () => concerns, ['all'])
})

test("a user's consumer keeps the creation time that names the source", async t => {
  const { start, records, letters } = await openBridgeNode(t)
  const { created } = await addStream('own')
  const consumer = { durable_name: 'bridge', ack_policy: 'explicit', description: 'Ours.' } as const
  await manager.consumers.add('own', consumer)
  await publish('own', sales(2))
  const first = start(from('own'))
  await becomes(t, records, { a: { n: 1, count: 2 } })
  await first.stop()
  const { description = '' } = (await manager.consumers.info('own', 'bridge')).config
  t.is(description, `Ours. Millpond bridge of the stream created ${created}`)
  // Now the stream reports another time than the consumer has, as it can after a restart.
  await manager.consumers.update('own', 'bridge', {
    description: description.replace(created, 'T')
  })
  await publish('own', [{}])
  start({ ...from('own'), deadLetters: 'dead' })
  await becomes(t, async () => (await letters()).map(it => it['source']), ['own@T'])
})

test('a source that is not read holds a bounded number of bytes, and goes on', async t => {
  const count = 200
  await addStream('large')
  const payload = new Uint8Array(1_000_000)
  for (let i = 0; i < count; i++) await manager.jetstream().publish('large.x', payload)
  const source = new JetStreamSource({ nats, stream: 'large', consumer: 'bridge' })
  t.teardown(() => void source.destroy())
  source.read(0)
  await becomes(t, () => source.counts.read >= 16, true)
  await sleep(1500)
  const { delivered } = await manager.consumers.info('large', 'bridge')
  t.true(delivered.stream_seq <= 64, `${delivered.stream_seq} were delivered`)
  for await (const item of source) {
    if (item instanceof Mark) await item.commit()
    if (source.counts.read >= count) source.stop()
  }
  await becomes(t, () => unacknowledged('large'), 0)
})

test('a missing stream, and a consumer that could skip messages, are refused', async t => {
  const { start } = await openBridgeNode(t)
  await t.throwsAsync(start(from('absent')).ended, { message: /absent: stream not found/ })
  await addStream('lossy')
  await manager.consumers.add('lossy', {
    durable_name: 'bridge',
    ack_policy: 'explicit',
    max_deliver: 3
  })
  await t.throwsAsync(start(from('lossy')).ended, {
    code: 'CONFIG_INVALID',
    message: /max_deliver/
  })
})

test('bridges share a plain subject, and write all they have before they stop', async t => {
  const { start, records } = await openBridgeNode(t)
  const config = {
    cache: 'main',
    from: { subject: { nats, subject: 'views.*', queue: 'bridges' } },
    mapping: { key: '$subject.1', counters: { views: 1 } }
  }
  const both = [start(config), start(config)]
  await Promise.all(both.map(it => it.ready()))
  for (let i = 0; i < 3000; i++) connection.publish('views.home', '{}')
  await connection.flush()
  await Promise.all(both.map(it => it.stop()))
  t.deepEqual(await records(), { home: { views: 3000 } })
})

test("Debezium's envelope is a mapping", async t => {
  const { start, records, letters } = await openBridgeNode(t)
  await addStream('cdc')
  const source = (lsn: number) => ({ table: 'items', lsn })
  await publish('cdc', [
    { op: 'u', source: source(20), before: { id: 1, price: 1 }, after: { id: 1, price: 2 } },
    { op: 'c', source: source(10), after: { id: 1, price: 1 } },
    { op: 't', source: source(30) }
  ])
  const debezium = { tables: { items: { key: 'id', fields: ['price'] } } }
  await start({ cache: 'main', from: from('cdc').from, debezium, deadLetters: 'dead' }).ready()
  await becomes(t, () => unacknowledged('cdc'), 0)
  t.deepEqual(await records(), { 1: { price: 2 } })
  t.like(await letters(), [{ offset: 3 }])
})

test('a stream gets the last state of each key, and a key stays one token (SPEC P13)', async t => {
  const { start, main, letters } = await openBridgeNode(t)
  await addStream('out', { max_msg_size: 1000 })
  const config = (subject: string) => ({
    cache: 'main',
    group: 'out',
    to: { jetstream: { nats, stream: 'out', subject } }
  })
  await t.throwsAsync(start(config('other.*')).ended, { message: /does not store other/ })
  await main.putMany([['a b.>é', { n: 1 }], ['gone', { n: 2 }], ['large', { n: 'x'.repeat(2000) }]])
  await t.throwsAsync(start(config('out.*')).ended, { message: /refuses the record "large"/ })
  start({ ...config('out.*'), deadLetters: 'dead' })
  const last = (token: string) => async () => {
    const message = await manager.streams.getMessage('out', { last_by_subj: `out.${token}` })
    const { key, deleted, fields } = message?.json<Record<string, unknown>>() ?? {}
    return { key, deleted, fields }
  }
  await becomes(t, async () => (await letters()).map(it => it['key']), ['large'])
  await main.delete('gone')
  await becomes(t, last('a%20b%2E%3E%C3%A9'), { key: 'a b.>é', deleted: false, fields: { n: 1 } })
  await becomes(t, last('gone'), { key: 'gone', deleted: true, fields: {} })
})
