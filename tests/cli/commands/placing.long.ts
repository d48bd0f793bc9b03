/** `place` and `drain` as operators run them. */
import { setTimeout as sleep } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import { Placement } from '../../../replication/membership/placement.js'
import { waitFor } from '../../../verification/testing/support.js'
import { temporaryFolder } from '../../storage/stores/temporary-folder.js'
import { millpond, startMillpond, startNode } from '../../support/millpond-process.js'
import { startNatsServer } from '../../support/nats-server.js'

test('a node is given a place, is drained, and is not missed (SPEC R44, R45)', async t => {
  const server = await startNatsServer()
  t.teardown(() => server.stop())
  const where = ['--cluster', 'c', '--nats', server.url]
  const run = (args: string[]) => millpond(t, [...args, ...where])
  const shape = ['--shards', '8', '--replicas', '1', '--expect-nodes', '2']
  const node = (name: string) => startNode(t, [...where, ...shape, '--name', name])
  const [, b] = await Promise.all([node('a'), node('b')])
  const placed = await run(['place', 'b', '--to-weight', '1000', '--to-zone', 'east'])
  t.is(placed.stdout, '{"node":"b","weight":1000,"zone":"east","isDrained":false}\n', placed.stderr)
  t.is((await run(['put', 'k', 'n=1'])).status, 0)
  t.regex(
    (await run(['drain', 'x'])).stderr,
    /no node named "x" is reachable; the nodes are a, b\n/
  )

  const drained = await run(['drain', 'b'])
  t.is(drained.status, 0, drained.stderr)
  t.regex(drained.stdout, /\{"node":"b","groupsLeft":\{"default":0\}\}\n$/)
  t.regex((await run(['status'])).stdout, /\nb is drained/)
  await b.end('SIGKILL')
  t.regex((await run(['get', 'k'])).stdout, /"n":1/)
})

test('the only node stays drained, keeps its data, and says so (SPEC R45)', async t => {
  const server = await startNatsServer()
  t.teardown(() => server.stop())
  const where = ['--cluster', 'd', '--nats', server.url]
  await startNode(t, [...where, '--shards', '8', '--name', 'a'])
  const { status, stderr } = await millpond(t, ['drain', 'a', ...where])
  t.is(status, 1)
  t.regex(stderr, /a keeps 8 placement groups of default, because 2 replicas need 2 reachable/)
  t.regex(stderr, /a stays drained until you run millpond drain a --undo\n/)
  t.regex((await millpond(t, ['drain', 'a', '--undo', ...where])).stdout, /"isDrained":false/)
})

/** Until a heartbeat says that a node holds its groups, the others would not miss it by name. */
const HEARD_MS = 2000

/** Nodes with one replica on a server of their own. */
async function clusterOf (t: ExecutionContext, shards = '8') {
  const server = await startNatsServer()
  t.teardown(() => server.stop())
  const where = ['--cluster', 'e', '--nats', server.url]
  const shape = ['--shards', shards, '--replicas', '1']
  return {
    where,
    run: (...args: string[]) => millpond(t, [...args, ...where]),
    node: (name: string, ...more: string[]) =>
      startNode(t, [...where, ...shape, '--name', name, ...more])
  }
}

test('a drain ends with 1 for files of a cache that the node does not run (SPEC R45)', async t => {
  const { run, node } = await clusterOf(t)
  const data = ['--data', temporaryFolder(t)]
  const before = await node('b', ...data, '--cache', 'old')
  t.is((await run('put', 'k', 'n=1', '--cache', 'old')).status, 0)
  await before.end()
  await Promise.all([node('a', '--expect-nodes', '2'), node('b', '--expect-nodes', '2', ...data)])
  const { status, stdout, stderr } = await run('drain', 'b')
  t.is(status, 1)
  t.regex(stdout, /"default":0/)
  t.regex(stderr, /b has files of caches that it does not run, and these were not moved: old\./)
})

test('no drain ends with 0 that has filled a drained node again (SPEC R45)', async t => {
  const { run, node } = await clusterOf(t, '1')
  await Promise.all(['a', 'b'].map(name => node(name, '--expect-nodes', '2')))
  const [winner = ''] = new Placement('default', { groups: 1, replicas: 1 })
    .among([{ id: 'a' }, { id: 'b' }]).flat()
  t.is((await run('drain', winner)).status, 0)
  const { status, stderr } = await run('drain', winner === 'a' ? 'b' : 'a')
  t.is(status, 1)
  t.regex(stderr, new RegExp(`${winner} is drained but must keep placement groups of default`))
})

test('a drain that stalls reports what the new owners wait for (SPEC R45)', async t => {
  const { where, run, node } = await clusterOf(t, '32')
  const start = async (name: string) =>
    await node(name, '--expect-nodes', '3', '--data', temporaryFolder(t))
  const [a] = await Promise.all([start('a'), start('b'), start('c')])
  await sleep(HEARD_MS)
  await a.end('SIGKILL')
  // Only then has b taken placement groups of the lost node.
  await waitFor(
    async () => (await run('status')).stdout.includes('b is waiting for a'),
    'the wait',
    90_000
  )
  const drain = startMillpond(t, ['drain', 'b', ...where])
  while (!drain.stderr.includes('c is waiting for a') && drain.child.exitCode === null) {
    await sleep(50)
  }
  t.regex(drain.stderr, /c is waiting for a, .* millpond forget.* is then lost\n/)
})

test('place refuses the zone and host of the command itself (SPEC R44)', async t => {
  for (const flag of ['zone', 'host']) {
    const { status, stderr } = await millpond(t, ['place', 'a', `--${flag}`, 'west'])
    t.is(status, 2)
    t.regex(stderr, new RegExp(`To change the node, give --to-${flag}`))
  }
})

test('a cache is given a second replica, and then outlives a node (SPEC R46)', async t => {
  const server = await startNatsServer()
  t.teardown(() => server.stop())
  const where = ['--cluster', 'r', '--nats', server.url]
  const run = (args: string[]) => millpond(t, [...args, ...where])
  const shape = ['--shards', '8', '--replicas', '1', '--expect-nodes', '2']
  const node = (name: string) => startNode(t, [...where, ...shape, '--name', name])
  const [, b] = await Promise.all([node('a'), node('b')])
  t.is((await run(['place', 'b', '--to-weight', '1000'])).status, 0)
  t.is((await run(['put', 'k', 'n=1'])).status, 0)
  const refused = await run(['replicas', '3'])
  t.is(refused.status, 2)
  t.regex(refused.stderr, /3 replicas of default need as many nodes/)
  const raised = await run(['replicas', '2'])
  t.is(raised.status, 0, raised.stderr)
  t.regex(raised.stdout, /\{"cache":"default","replicas":2,"groupsLeft":0\}\n$/)
  await b.end('SIGKILL')
  t.regex((await run(['get', 'k'])).stdout, /"n":1/)
})

test('split and merge change the shards once, and show how far they are (SPEC R69)', async t => {
  const server = await startNatsServer()
  t.teardown(() => server.stop())
  const where = ['--cluster', 's', '--nats', server.url]
  const run = (args: string[]) => millpond(t, [...args, ...where])
  await startNode(t, [...where, '--shards', '8', '--replicas', '1', '--name', 'a'])
  t.is((await run(['put', 'k', 'n=1'])).status, 0)
  for (const how of ['split', 'merge']) {
    const { status, stderr } = await run([how, 'default'])
    t.is(status, 2)
    t.regex(stderr, /--to is missing.* has 8,/)
  }
  for (let repeat = 0; repeat < 2; repeat++) {
    const { status, stdout, stderr } = await run(['split', 'default', '--to', '16'])
    t.is(status, 0, stderr)
    t.regex(stdout, /\{"cache":"default","shards":16,"nodesLeft":0,"parentsLeft":0\}\n$/)
  }
  const refused = await run(['split', 'default', '--to', '64'])
  t.is(refused.status, 2)
  t.regex(refused.stderr, /default has 16 shards, and a split must double that number/)
  t.regex(
    (await run(['merge', 'default', '--to', '8'])).stdout,
    /"shards":8,"nodesLeft":0,"parentsLeft":0\}\n$/
  )
  t.regex((await run(['merge', 'default', '--to', '4'])).stderr, /a merge can only undo a split/)
  t.regex((await run(['get', 'k'])).stdout, /"n":1/)
})

test('split names a node that is away (SPEC R69)', async t => {
  const { run, node } = await clusterOf(t, '32')
  const start = async (name: string) =>
    await node(name, '--expect-nodes', '2', '--data', temporaryFolder(t))
  const [a] = await Promise.all([start('a'), start('b')])
  await sleep(HEARD_MS)
  await a.end('SIGKILL')
  await waitFor(
    async () => (await run('status')).stdout.includes('b is waiting for a'),
    'the wait',
    90_000
  )
  const { status, stderr } = await run('split', 'default', '--to', '64')
  t.is(status, 0, stderr)
  t.regex(stderr, /a is down, and will apply the change when it is back/)
})
