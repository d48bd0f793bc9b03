/** `millpond node --processes`: several nodes under one command. */
import { existsSync, readFileSync } from 'node:fs'
import { hostname } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { connect, type MillpondClient } from '../../index.js'
import { permissionsOf } from '../../replication/transport/subjects.js'
import { waitFor } from '../../verification/testing/support.js'
import { temporaryFolder } from '../storage/stores/temporary-folder.js'
import { millpond, output, parseLines, startMillpond, startNode,
  type MillpondProcess } from '../support/millpond-process.js'
import { newPlace, newServer } from './settings/places.js'

const WAIT_MS = 90_000
const SHARDS = 8
const KEYS = Array.from({ length: 100 }, (_, i) => `k${i}`)

async function newCluster (t: ExecutionContext, config = '') {
  t.timeout(240_000)
  const { url } = await newServer(t, config)
  return {
    flags: ['--nats', url, '--shards', String(SHARDS)],
    newClient: async (): Promise<MillpondClient> => {
      const client = await connect(
        { cluster: 'millpond', nats: { servers: url }, connectTimeoutMs: WAIT_MS },
        { onEvent () {} }
      )
      t.teardown(() => client.close())
      return client
    }
  }
}

async function writeKeys (client: MillpondClient): Promise<void> {
  const cache = client.cache('default')
  await Promise.all(KEYS.map(key => cache.put(key, { n: 1 }, { timeoutMs: WAIT_MS })))
}

async function missingKeys (client: MillpondClient): Promise<string[]> {
  const records = await client.cache('default').getMany(KEYS, { timeoutMs: WAIT_MS })
  return KEYS.filter((_, i) => records[i]?.['n'] !== 1)
}

/** In the order of their start. */
function childrenOf ({ child: { pid } }: MillpondProcess): number[] {
  return readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').trim().split(' ').map(Number)
    .filter(child => readFileSync(`/proc/${child}/cmdline`, 'utf8').includes('--processes'))
}

test.serial('replicas are on different machines, and Ctrl-C hands them over', async t => {
  const { flags, newClient } = await newCluster(t)
  const machine = [...flags, '--memory', '--processes', '2', '--expect-nodes', '2']
  const a = startMillpond(t, ['node', ...machine, '--name', 'a', '--json'])
  await waitFor(
    () => /is waiting for \d more nodes.*expectNodes 4/.test(a.stderr),
    'one machine to wait for another',
    WAIT_MS
  )
  t.is(a.stdout, '')
  const b = await startNode(t, [...machine, '--name', 'b', '--host', 'other'])
  t.is(b.stdout, 'ready node=b cluster=millpond cache=default nodes=b,b-p2\n')
  await waitFor(() => a.stdout.endsWith('\n'), 'the first machine', WAIT_MS)
  t.deepEqual(parseLines(a.stdout), [
    { node: 'a', cluster: 'millpond', cache: 'default', nodes: 'a,a-p2' }
  ])

  const client = await newClient()
  await writeKeys(client)
  const groupsOf = async (node: string): Promise<number[]> => {
    const { caches } = await client.statusOf(node, { timeoutMs: WAIT_MS })
    return caches['default']?.held.map(({ group }) => group) ?? []
  }
  const hasEachGroupOnce = async (nodes: string[]): Promise<boolean> => {
    const groups = (await Promise.all(nodes.map(groupsOf))).flat()
    return groups.length === SHARDS && new Set(groups).size === SHARDS
  }
  await waitFor(
    async () => await hasEachGroupOnce(['a', 'a-p2']) && await hasEachGroupOnce(['b', 'b-p2']),
    'each machine to have one replica of each placement group',
    WAIT_MS
  )

  // A terminal signals the whole process group.
  for (const pid of childrenOf(a)) process.kill(pid, 'SIGINT')
  const { status, stderr } = await a.end('SIGINT')
  // Status 1 says that the hand-over ran out of time, which a busy machine can cause.
  t.is(status, stderr.includes('drain-ended') ? 1 : 0)
  t.deepEqual(await missingKeys(client), [])

  // The output closes only when the children, which share it, have ended too.
  t.like(await b.end('SIGKILL'), { signal: 'SIGKILL' })
})

test.serial('more processes keep the data of a node, and fewer leave none behind', async t => {
  const { flags, newClient } = await newCluster(t)
  const [data, backup] = [temporaryFolder(t), join(temporaryFolder(t), 'backup')]
  const machine = [...flags, '--data', data, '--replicas', '1']
  const single = await startNode(t, machine)
  const name = /node=(\S+)/.exec(single.stdout)?.[1] ?? ''
  await writeKeys(await newClient())
  await single.end()

  const more = [...machine, '--processes', '2', '--memory-mib', '64']
  const several = await startNode(t, more)
  const [, first = '', second = ''] = /nodes=(\S+),(\S+)/.exec(several.stdout) ?? []
  t.is(first, name)
  const client = await newClient()
  t.deepEqual(await missingKeys(client), [])
  const { caches } = await client.statusOf(first, { timeoutMs: WAIT_MS })
  t.is(caches['default']?.residency?.budgetBytes, 32 * 2 ** 20)

  process.kill(childrenOf(several)[1] as number, 'SIGKILL')
  const { status, stderr } = await several.ended
  t.is(status, 137)
  t.true(stderr.includes(`millpond: process 2 (${second}) was ended by SIGKILL, so the other`))

  const fewer = await millpond(t, ['node', ...machine])
  t.is(fewer.status, 2)
  t.regex(fewer.stderr, /would leave data behind in \S+process-2\. Start with --processes 2/)
  t.true(fewer.stderr.includes(`millpond drain ${second},`))

  t.regex(await output(t, ['store', 'backup', data, '--to', backup]), /^default in process-2: /m)
  t.true(existsSync(join(backup, 'process-2', 'default.sqlite')))

  const again = await startNode(t, more)
  t.true(again.stdout.endsWith(`nodes=${first},${second}\n`))
  t.deepEqual(await missingKeys(await newClient()), [])
  t.like(await again.end(), { status: 0 })
})

test.serial('the first port is ready only while all processes are', async t => {
  const { flags } = await newCluster(t)
  const node = await startNode(t, [...flags, '--processes', '2', '--metrics-port', '0'])
  const url = new URL('/readyz', /metrics=(\S+)/.exec(node.stdout)?.[1])
  const answers = (expected: RegExp): Promise<void> =>
    waitFor(async () => expected.test(await (await fetch(url)).text()), `${expected}`, WAIT_MS)
  await answers(/^ok/)
  const second = childrenOf(node)[1] as number
  process.kill(second, 'SIGSTOP')
  await answers(/^process 2 \(\S+\) does not respond/).finally(() =>
    process.kill(second, 'SIGCONT')
  )
  await answers(/^ok/)
  t.pass()
})

test.serial('a login for one name is refused with advice, and the node can go back', async t => {
  const permissions = JSON.stringify(
    permissionsOf({
      cluster: 'millpond',
      name: 'a',
      roles: ['node'],
      groups: undefined,
      regions: []
    })
  )
  const users = `authorization { users: [{ user: a, password: a, permissions: ${permissions} }] }`
  const machine = [...(await newCluster(t, users)).flags, '--name', 'a', '--nats-user', 'a',
    '--nats-pass', 'a', '--data', temporaryFolder(t), '--replicas', '1']
  const { status, stderr } = await millpond(t, ['node', ...machine, '--processes', '2'])
  t.is(status, 2)
  t.regex(stderr, /NATS refused .*a-p2.* --role node without --name$/m)
  t.regex((await startNode(t, machine)).stdout, /^ready node=a /)
})

test.serial('--check shows the processes, and refuses what they cannot share', async t => {
  const place = newPlace(t)
  const check = (...flags: string[]) =>
    place.run(['node', '--check', '--json', ...flags], 'MILLPOND_PROCESSES=4')
  t.like(JSON.parse((await check()).stdout), {
    processes: { value: 4, source: 'MILLPOND_PROCESSES' },
    host: { value: hostname(), source: 'default' }
  })
  t.regex((await check('--name', 'n'.repeat(62))).stderr, /Use at most 61 characters/)
  t.regex((await check('--metrics-port', '65533')).stderr, /Use at most 65532/)
})
