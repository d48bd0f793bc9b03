/** The project that `millpond init` writes, run as its user would. */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, openSync, readdirSync, readFileSync, symlinkSync,
  writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual, promisify } from 'node:util'
import test, { type ExecutionContext } from 'ava'
import { fileOf } from '../../../verification/chaos/cluster-nodes.js'
import { connect } from '../../../node/client.js'
import type { NodeConfig } from '../../../node/config.js'
import { openNode } from '../../../node/open-node.js'
import { waitFor } from '../../../verification/testing/support.js'
import { temporaryFolder } from '../../storage/stores/temporary-folder.js'
import { output, startNode } from '../../support/millpond-process.js'
import { startNatsServer } from '../../support/nats-server.js'
import { scriptOf } from '../../support/script.js'

const LAST = ['sku-0 9.99 France', 'sku-1 10 Germany', 'sku-2 9.98 Spain']

/** With this tree in the place of the installed package. */
async function project (t: ExecutionContext): Promise<string> {
  const folder = join(temporaryFolder(t), 'new', 'shop')
  await output(t, ['init', folder])
  const installed = join(folder, 'node_modules', 'millpond')
  mkdirSync(installed, { recursive: true })
  writeFileSync(join(installed, 'package.json'), '{"type":"module","exports":"./index.js"}')
  writeFileSync(join(installed, 'index.js'), `export * from '${fileOf('../../index.js').href}'`)
  return folder
}

/** Runs the program of a script of the project's package.json. */
function runScript (t: ExecutionContext, folder: string, name: string) {
  const text = readFileSync(join(folder, 'package.json'), 'utf8')
  const { scripts } = JSON.parse(text) as { scripts: Record<string, string> }
  const file = join(folder, scripts[name]?.replace(/^node /, '') ?? '')
  const running = promisify(execFile)(process.execPath, [...scriptOf('index.js').slice(0, -1),
    file])
  t.teardown(() => void running.child.kill('SIGKILL'))
  return running
}

/** The last line of each key. */
function recordsIn (stdout: string): string[] {
  const lines = [...stdout.matchAll(/^(\S+) (.*)\n/gm)].map(([, key, json = '']) => {
    const { price, country } = JSON.parse(json) as { price: number, country: string }
    return [key, `${key} ${price} ${country}`] as const
  })
  return [...new Map(lines).values()].sort()
}

test.serial('the project runs without a server (SPEC I14)', async t => {
  const { stdout } = await runScript(t, await project(t), 'start')
  t.deepEqual(recordsIn(stdout), LAST)
})

test.serial('its producer and consumer run beside a node of its settings (SPEC I14)', async t => {
  const [folder, nats] = await Promise.all([project(t), startNatsServer()])
  t.teardown(() => nats.stop())
  const file = join(folder, 'millpond.config.json')
  writeFileSync(file, readFileSync(file, 'utf8').replace('nats://127.0.0.1:4222', nats.url))
  const config = JSON.parse(readFileSync(file, 'utf8')) as NodeConfig
  const node = await openNode({
    ...config,
    expectNodes: 1,
    dataDir: join(folder, config.dataDir ?? '')
  })
  t.teardown(() => node.close())
  await node.whenReady()
  const consumer = runScript(t, folder, 'consume')
  let printed = ''
  consumer.child.stdout?.on('data', (text: string) => void (printed += text))
  await runScript(t, folder, 'produce')
  await waitFor(() => recordsIn(printed).join() === LAST.join(), 'the last prices', 60_000)
  consumer.child.kill('SIGINT')
  t.is((await consumer).stderr, '')
})

test.serial('its consumer ends right under kills and a rolling deploy (SPEC C24, K13)', async t => {
  const [folder, nats] = await Promise.all([project(t), startNatsServer()])
  t.teardown(() => nats.stop())
  const [config, target] = [join(folder, 'millpond.config.json'), join(folder, 'target')]
  writeFileSync(config, readFileSync(config, 'utf8').replace('nats://127.0.0.1:4222', nats.url))
  const node = (name: string) =>
    startNode(t, ['--config', config, '--name', name, '--data', join(folder, name),
      '--expect-nodes', '2'])
  const nodes = await Promise.all(['a', 'b', 'c'].map(node))
  // All processes append to one file, which stands for their database.
  const consumer = () => {
    const args = [...scriptOf('index.js').slice(0, -1), join(folder, 'consume.mjs')]
    const child = spawn(process.execPath, args, {
      stdio: ['ignore', openSync(target, 'a'), 'inherit']
    })
    t.teardown(() => void child.kill('SIGKILL'))
    const ended = once(child, 'close')
    return (signal: NodeJS.Signals) => (child.kill(signal), ended)
  }
  const copy = () => {
    const rows = new Map(
      readFileSync(target, 'utf8').split('\n').map(line => line.split(' ') as [string, string])
    )
    return Object.fromEntries([...rows].filter(([key, row]) => key !== '' && row !== 'deleted'))
  }
  const client = await connect({ cluster: 'demo', nats: { servers: nats.url } })
  t.teardown(() => client.close())
  const [offers, written, writing] = [client.cache('offers'), new Map<string, string>(), {
    price: 0
  }]
  const write = async (): Promise<void> => {
    const price = ++writing.price
    const key = `sku-${price % 199}`
    if (price % 7 === 0) await offers.delete(key).then(() => written.delete(key))
    else await offers.put(key, { price }).then(() => written.set(key, JSON.stringify({ price })))
  }
  const underWrites = async (step: () => Promise<unknown>): Promise<void> => {
    const done = { isDone: false }
    const ended = step().then(() => sleep(1000)).finally(() => done.isDone = true)
    while (!done.isDone) await write()
    await ended
  }
  const members = async () => (await offers.describeGroup('printer'))?.members?.length ?? 0
  const untilMembers = (count: number) =>
    waitFor(async () => await members().catch(() => 0) === count, `${count} members`, 60_000)

  let end = consumer()
  await underWrites(() => untilMembers(1))
  for (const [at, signal] of (['SIGTERM', 'SIGKILL'] as const).entries()) {
    await underWrites(async () => {
      const next = consumer()
      await untilMembers(2)
      t.deepEqual(await end(signal), signal === 'SIGTERM' ? [0, null] : [null, signal])
      end = next
      await nodes[at]?.end('SIGKILL')
      await node(at === 0 ? 'a' : 'b')
      await untilMembers(1)
    })
  }
  const final = Object.fromEntries(written)
  await waitFor(() => isDeepStrictEqual(copy(), final), 'the copy', 60_000).catch(() => {})
  t.deepEqual(copy(), final)
  t.deepEqual(await end('SIGTERM'), [0, null])
})

test.serial('no file is overwritten, and no link is followed (SPEC I14)', async t => {
  const folder = temporaryFolder(t)
  writeFileSync(join(folder, 'package.json'), 'mine')
  symlinkSync(join(folder, 'elsewhere'), join(folder, 'start.mjs'))
  const first = await output(t, ['init', folder, '--json'])
  t.like(JSON.parse(first), { kept: ['package.json', 'start.mjs'] })
  t.is(readFileSync(join(folder, 'package.json'), 'utf8'), 'mine')
  t.false(existsSync(join(folder, 'elsewhere')))
  const again = JSON.parse(await output(t, ['init', folder, '--json'])) as { kept: string[] }
  t.deepEqual(again.kept.sort(), readdirSync(folder).sort())
})
