/** The second argument of openNode and connect: each part is checked by name before it is used. */
import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect, createNetwork, openNode, type MillpondEvent, type Wiring } from '../../index.js'
import { openMemoryStore, systemPorts } from '../../adapters.js'

const config = { cluster: 'wiring', name: 'a', caches: { offers: { shards: 4, replicas: 1 } } }

test('a part of the wiring that cannot be is a TypeError that names it (SPEC B3)', async t => {
  const cases: Array<[wiring: object, message: RegExp]> = [
    [{ onEvent: 5 }, /^onEvent must be a function, got number 5$/],
    [{ onEvent: null }, /^onEvent must be a function, got null$/],
    [{ openStore: 5 }, /^openStore must be a function/],
    [{ onInside: {} }, /^onInside must be a function/],
    [{ network: {} }, /^network must be an object with connect, .*network\.connect is undefined$/],
    [{ network: null }, /^network must be an object with connect, got null/],
    [{ network: { connect: 5 } }, /network\.connect is number 5$/],
    [{ ports: {} }, /^ports must be an object with clock\.wallMs, .*clock\.wallMs is undefined$/],
    [{ ports: null }, /^ports must be/],
    [{ ports: { ...systemPorts, random: {} } }, /ports\.random\.uint32 is undefined$/],
    [{ limits: null }, /^limits/],
    [[], /the options of \w+ must be an object, got an array/]
  ]
  for (const [wiring, message] of cases) {
    const wrong = { instanceOf: TypeError, message }
    await t.throwsAsync(openNode(config, wiring as Wiring), wrong)
    await t.throwsAsync(connect({ cluster: 'wiring' }, wiring as Wiring), wrong)
  }
})

test.serial('a listener that fails is reported once and breaks nothing (SPEC B4)', async t => {
  const warnings: string[] = []
  const onWarning = ({ name, message }: Error): void => {
    if (name === 'MillpondWarning') warnings.push(message)
  }
  process.on('warning', onWarning)
  t.teardown(() => process.off('warning', onWarning))
  const listeners: Array<(event: MillpondEvent) => unknown> = [
    () => {
      throw new Error('a mistake')
    },
    () => Promise.reject(new Error('a mistake'))
  ]
  for (const listener of listeners) {
    const onEvent: (event: MillpondEvent) => void = listener
    const network = createNetwork()
    const node = await openNode(config, { network, onEvent })
    const client = await connect({ cluster: 'wiring' }, { network, onEvent })
    const offers = client.cache('offers')
    await offers.put('k', { n: 1 })
    for await (const batch of offers.consume({ group: 'g' })) {
      t.is(batch.changes[0]?.key, 'k')
      await batch.commit()
      break
    }
    t.deepEqual(client.consumers, [])
    await client.close()
    await node.close()
  }
  await sleep(0)
  t.true(warnings.length >= 2 && warnings.length <= 4, `${warnings.length}: one each`)
  t.regex(String(warnings[0]), /^onEvent threw at the event [\w-]+: a mistake/)
})

test('a configuration that is refused leaves no timer: a mock might drop it for good', async t => {
  let pending = 0
  const after = (): { cancel: () => void } => {
    pending++
    return {
      cancel: () => {
        pending--
      }
    }
  }
  const ports = { ...systemPorts, timers: { after } }
  await t.throwsAsync(openNode({ ...config, cluster: '!' }, { ports }), { code: 'CONFIG_INVALID' })
  t.is(pending, 0)
})

const twoCaches = { ...config, caches: { ...config.caches, orders: { shards: 4, replicas: 1 } } }

test('a node and a client go by the wiring as it was at the call', async t => {
  const used: string[] = []
  const network = createNetwork()
  const wiringOf = (when: string): Wiring => ({
    network: {
      connect (name) {
        used.push(when)
        return network.connect(name)
      }
    },
    openStore () {
      used.push(when)
      return openMemoryStore()
    },
    onInside: () => void used.push(when)
  })
  const [ofNode, ofClient] = [wiringOf('before'), wiringOf('before')]
  const opening = openNode(twoCaches, ofNode)
  Object.assign(ofNode, wiringOf('after'))
  const node = await opening
  t.teardown(() => node.close())
  const connecting = connect({ cluster: config.cluster }, ofClient)
  Object.assign(ofClient, wiringOf('after'))
  await (await connecting).close()
  t.deepEqual(used, Array<string>(6).fill('before'))
})

test.serial('a relative data directory is the one that it was at the call', async t => {
  const home = process.cwd()
  const dir = mkdtempSync(join(tmpdir(), 'millpond-relative-'))
  t.teardown(() => {
    process.chdir(home)
    rmSync(dir, { recursive: true, force: true })
  })
  process.chdir(mkdtempSync(join(dir, 'before-')))
  const expected = join(process.cwd(), 'data', 'orders.sqlite')
  const opening = openNode({ ...twoCaches, dataDir: 'data' })
  process.chdir(dir)
  await (await opening).close()
  t.true(existsSync(expected))
})

// The listener ran in the middle of a merge, which then wrote its own list of entries back.
test('a listener may write to the record that it learns of (SPEC B4)', async t => {
  const network = createNetwork()
  const notes = new Map<string, Promise<void>>()
  const caches = { offers: { shards: 1, replicas: 2 } }
  const open = async (name: string) => {
    const onEvent = ({ type }: MillpondEvent): void => {
      if (type !== 'field-kind-conflict' || notes.has(name)) return
      notes.set(name, Promise.resolve())
      notes.set(name, node.cache('offers').put('k', { [name]: 1 }, { ack: 'all' }))
    }
    const node = await openNode({ ...config, name, caches, expectNodes: 2 }, { network, onEvent })
    t.teardown(() => node.close())
    await node.whenReady()
    return node.cache('offers')
  }
  const [a, b] = await Promise.all([open('a'), open('b')])
  const ack = 'all'
  await Promise.all([a.increment('k', 'f', 1, { ack }), b.put('k', { f: 'x' }, { ack })])
  await Promise.all(notes.values())
  for (const cache of [a, b]) t.like(await cache.get('k'), { a: 1, b: 1 })
})

test('a listener that repeats a refused write lets the event loop go on (SPEC B6)', async t => {
  let left = 50_000
  const onEvent = ({ type }: MillpondEvent): void => {
    if (type === 'write-failed' && --left > 0) void node.cache('offers').put('k', { n: 1 })
  }
  const node = await openNode(config, { onEvent })
  await node.cache('offers').increment('k', 'n', 1)
  void node.cache('offers').put('k', { n: 1 })
  await sleep(0)
  t.true(left > 0)
  left = 0
  await t.throwsAsync(node.cache('offers').flush(), { code: 'WRITES_FAILED' })
  await node.close()
})
