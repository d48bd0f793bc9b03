/**
 * `consume` and `groups monitor` as users run them, while nodes and members die. The scenario
 * `everything-killed` (verification/chaos/scenarios-nodes.ts) kills writers and servers as well.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import test from 'ava'
import { ConsumerCopy } from '../../verification/chaos/load.js'
import { connect, type Change } from '../../index.js'
import { waitFor } from '../../verification/testing/support.js'
import { startMillpond, startNode } from '../support/millpond-process.js'
import { startNatsServer } from '../support/nats-server.js'

const [SHARDS, MEMBERS, TIMEOUT_MS] = [24, 6, 60_000]
const NODES = ['a', 'b', 'c']

test('members read all, while nodes and members are killed (SPEC C24, C27)', async t => {
  const server = await startNatsServer()
  const folder = mkdtempSync(join(tmpdir(), 'millpond-members-'))
  t.teardown(async () => {
    await server.stop()
    rmSync(folder, { recursive: true })
  })
  const where = ['--cluster', 'c', '--nats', server.url, '--cache', 'offers']
  const shape = ['--shards', `${SHARDS}`, '--replicas', '3', '--expect-nodes', '3']
  const node = (name: string) =>
    startNode(t, [...where, ...shape, '--name', name, '--data', join(folder, name)])
  const nodes = await Promise.all(NODES.map(node))
  const client = await connect({ cluster: 'c', nats: { servers: server.url } })
  t.teardown(() => client.close())
  const cache = client.cache('offers')

  const copy = new ConsumerCopy({ withDeliveries: (_, words) => words })
  const deliveries = new Map<string, number>()
  const member = () => {
    const started = startMillpond(t, ['consume', '--commit', ...where, '--group', 'g'])
    createInterface(started.child.stdout).on('line', line => {
      if (!/"token":"[\d-]+"}$/.test(line)) return // a kill has cut it
      const change = JSON.parse(line) as Change
      copy.take({ resets: [], changes: [change] })
      deliveries.set(change.key, (deliveries.get(change.key) ?? 0) + 1)
    })
    return started
  }
  const members = Array.from({ length: MEMBERS }, member)
  const shares = async () => (await cache.describeGroup('g').catch(() => undefined))?.members ?? []
  const untilShared = () =>
    waitFor(
      async () => {
        const all = await shares()
        return all.length === MEMBERS && all.every(({ shards }) => shards === SHARDS / MEMBERS)
      },
      'even shares',
      TIMEOUT_MS
    )

  // Each key is written once, so no later write makes up for a lost delivery.
  const written = new Map<string, { state: number }>()
  const write = async (prefix: string, from: number): Promise<void> => {
    const puts = Array.from(
      { length: 50 },
      (_, i) => [`${prefix}${from + i}`, { state: i }] as const
    )
    await cache.putMany(puts, { ack: { durable: 2 }, timeoutMs: TIMEOUT_MS })
    for (const [key, fields] of puts) written.set(key, fields)
  }
  const writer = { isOn: true }
  const writing = (async () => {
    for (; writer.isOn; await sleep(50)) await write('k', written.size)
  })()
  await untilShared()
  for (const [i, name] of NODES.entries()) {
    await Promise.all([nodes[i], members[i * 2]].map(async victim => await victim?.end('SIGKILL')))
    members.push(member())
    await node(name)
    await members[i * 2 + 1]?.end('SIGKILL')
    members.push(member())
    await untilShared()
  }
  writer.isOn = false
  await writing

  const monitor = startMillpond(t, ['groups', 'monitor', ...where, '--every', '100',
    '--metrics-port', '0'])
  const untilRead = () =>
    waitFor(() => copy.wrong(written.keys(), written).length === 0, 'all records', TIMEOUT_MS)
  await untilRead()
  await waitFor(() => monitor.stdout.includes('"keys":0'), 'no lag', TIMEOUT_MS)
  const metrics = await (await fetch(/http:\S+/.exec(monitor.stderr)?.[0] ?? '')).text()
  t.regex(metrics, /^millpond_group_lag_keys{cache="offers",consumer_group="g"} 0$/m)
  t.like(await monitor.end(), { status: 0 })
  await write('last', 0)
  await untilRead()
  t.deepEqual([...deliveries].filter(([key, times]) => key.startsWith('last') && times > 1), [])
  t.log(`${written.size} records, ${[...deliveries.values()].filter(n => n > 1).length} came again`)
})
