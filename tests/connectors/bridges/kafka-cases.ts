/** Bridges from and to Kafka. The acceptance test runs these, so that one broker serves all. */
import test from 'ava'
import { LOGIN, type KafkaBroker } from '../../../bench/bridge/broker.js'
import { loadKafka } from '../../../connectors/bridges/kafka.js'
import type { KafkaSource, KafkaSourceOptions } from '../../../connectors/index.js'
import { becomes, openBridgeNode } from './support.js'

const sales = (count: number, key = 'a') =>
  Array.from({ length: count }, (_, n) => ({ key, value: JSON.stringify({ n }) }))

export function kafkaCases (kafka: () => KafkaBroker): void {
  const from = (topic: string, more: Partial<KafkaSourceOptions> = {}) => ({
    cache: 'main',
    from: { kafka: { brokers: kafka().brokers, topics: [topic], group: topic, ...more } },
    mapping: { key: '$key', fields: ['n'], counters: { count: 1 } }
  })

  test('bridges join and leave a group, and a replay changes nothing (SPEC P12)', async t => {
    const { start, records } = await openBridgeNode(t)
    await kafka().createTopic('shared', 2)
    const send = (key: string) =>
      kafka().send(
        'shared',
        [0, 1].flatMap(partition => sales(500, key + partition).map(it => ({ ...it, partition })))
      )
    const first = start(from('shared'))
    await send('a')
    await becomes(t, () => kafka().committed('shared'), 1000)
    const second = start(from('shared'))
    let sent = 1000
    const hasRead = () => (second.bridge.connectors['source'] as KafkaSource).counts.read > 0
    const expected: Record<string, object> = {}
    for (const key of ['a0', 'a1']) expected[key] = { n: 499, count: 500 }
    const more = async (): Promise<void> => {
      await send(`${sent}`)
      for (const partition of [0, 1]) expected[`${sent}${partition}`] = { n: 499, count: 500 }
      await becomes(t, () => kafka().committed('shared'), sent += 1000)
    }
    while (!hasRead()) await more()
    await first.stop()
    await more()
    t.deepEqual(await records(), expected)
    start(from('shared', { group: 'replay' }))
    await becomes(t, () => kafka().committed('replay'), sent)
    t.deepEqual(await records(), expected)
  })

  test('a tombstone deletes, and an unusable message is not committed (SPEC P12)', async t => {
    const { start, records, letters } = await openBridgeNode(t)
    await kafka().createTopic('bad')
    await kafka().send('bad', [...sales(2, 'gone'), { key: 'gone' }, ...sales(2), { key: 'a' }, {
      key: 'a',
      value: 'oops'
    }, ...sales(1)])
    // Increments survive a delete of the same millisecond, so these messages count nothing.
    const config = { ...from('bad'), mapping: { key: '$key', fields: ['n'] } }
    await t.throwsAsync(start(config).ended, { message: /stopped at offset 6 of bad@/ })
    t.is(await kafka().committed('bad'), 0)
    start({ ...config, deadLetters: 'dead' })
    await becomes(t, () => kafka().committed('bad'), 8)
    t.deepEqual(await records(), { a: { n: 0 } })
    t.like(await letters(), [{ key: 'a', message: 'oops', subject: 'bad', offset: 6 }])
  })

  test('all messages of a recreated topic count, although their offsets repeat', async t => {
    const { start, records } = await openBridgeNode(t)
    await kafka().createTopic('again')
    await kafka().send('again', sales(3))
    start(from('again'))
    await becomes(t, () => kafka().committed('again'), 3)
    await kafka().withAdmin(admin => admin.deleteTopics({ topics: ['again'] }))
    await kafka().createTopic('again')
    await kafka().send('again', sales(5))
    await becomes(t, records, { a: { n: 4, count: 8 } })
  })

  test('a bridge logs in over TLS, and says what is wrong if it cannot', async t => {
    const { start, records } = await openBridgeNode(t)
    const { brokers, caFile } = kafka().secure
    await kafka().createTopic('secure')
    await kafka().send('secure', sales(1))
    const sasl = { mechanism: 'SCRAM-SHA-512', ...LOGIN } as const
    const secure = (more: object) =>
      start(from('secure', { brokers, tls: { caFile }, sasl, ...more }))
    secure({})
    await secure({ group: 'plain', sasl: { ...sasl, mechanism: 'PLAIN' } }).ready()
    await becomes(t, records, { a: { n: 0, count: 1 } })
    await Promise.all(([
      [{ sasl: { ...sasl, pass: 'wrong' } }, /authentication/i],
      [{ tls: {} }, /certificate/],
      [{ tls: { caFile: `${caFile}.absent` } }, /tls\.caFile .* cannot be read/],
      [{ topics: ['absent'] }, /absent/]
    ] as const).map(([more, message]) => t.throwsAsync(secure(more).ended, { message })))
  })

  test('a topic gets the last state of each key, and tombstones (SPEC P13)', async t => {
    const { start, main, letters } = await openBridgeNode(t)
    const { brokers } = kafka()
    await kafka().createTopic('out', 3, 1000)
    const keys = Array.from({ length: 30 }, (_, n) => `k${n}`)
    await main.putMany([...keys.map(key => [key, { key }] as const), ['large', {
      text: 'x'.repeat(2000)
    }]])
    const to = { kafka: { brokers, topic: 'out' } }
    start({ cache: 'main', group: 'out', to, deadLetters: 'dead' })
    const { Consumer, stringDeserializers } = await loadKafka()
    const consumer = new Consumer({
      clientId: 'test',
      groupId: 'reader',
      bootstrapBrokers: brokers,
      deserializers: stringDeserializers
    })
    t.teardown(() => consumer.close(true))
    const last: Record<string, unknown> = {}
    const messages = await consumer.consume({ topics: ['out'], mode: 'earliest', maxWaitTime: 200 })
    messages.on('data', ({ key, value }) => {
      last[key] = value === undefined ? 'tombstone' : JSON.parse(value).fields
    })
    const expected = Object.fromEntries(keys.map(key => [key, { key }]))
    await becomes(t, () => last, expected)
    await Promise.all([main.delete('k0'), main.put('k1', { key: 'new' })])
    await becomes(t, () => last, { ...expected, k0: 'tombstone', k1: { key: 'new' } })
    t.like(await letters(), [{ key: 'large', cache: 'main' }])
  })
}
