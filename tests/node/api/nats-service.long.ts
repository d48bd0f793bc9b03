/** The public API on a real nats-server, with nodes in processes of their own. */
import test from 'ava'
import { permissionsOf, type Grantee } from '../../../replication/transport/subjects.js'
import { waitFor } from '../../../verification/testing/support.js'
import { startNode } from '../../support/millpond-process.js'
import { callerOver, keysOf, plainConnection, putsOf, RemoteMember } from './callers.js'
import { newServer, nodeHere } from './servers.js'

test.serial('two members end exactly right while their nodes are killed and stopped', async t => {
  const url = await newServer(t)
  const nodes = new Map(
    await Promise.all(['a', 'b', 'c'].map(async name => {
      const flags = ['--nats', url, '--name', name, '--replicas', '3', '--expect-nodes', '3']
      return [name, await startNode(t, flags)] as const
    }))
  )
  const connection = await plainConnection(t, url)
  const call = callerOver(connection, 12_000)
  const members = [0, 1].map(() => new RemoteMember(callerOver(connection, 3000)))
  let isOver = false
  t.teardown(() => void (isOver = true))
  const loops = members.map(async member => {
    while (!isOver) await member.poll().then(() => member.send('commit')).catch(() => {})
  })
  const keys = keysOf(1000)
  const writeAndAwait = async (n: number): Promise<void> => {
    t.is((await call('write', putsOf(keys, { n }))).code, undefined)
    const has = (key: string): boolean =>
      members.some(({ copy }) => (copy.get(key) as { n: number } | undefined)?.n === n)
    await waitFor(() => keys.every(has), `round ${n}`, 25_000)
  }
  let round = 0
  while (members.some(({ copy }) => copy.size === 0)) await writeAndAwait(++round)
  for (const signal of ['SIGKILL', 'SIGTERM'] as const) {
    const host = members[0]?.token?.split('.')[1] ?? ''
    t.is((await call('write', putsOf(keys, { n: ++round }))).code, undefined)
    await nodes.get(host)?.end(signal)
    await writeAndAwait(++round)
    await waitFor(() => members[0]?.token?.split('.')[1] !== host, 'another node')
  }
  isOver = true
  await Promise.all(loops)
})

test.serial('the service follows the conventions, and refuses quickly', async t => {
  const url = await newServer(t, 'max_payload: 131072')
  await nodeHere(t, { servers: url }, { name: 'a' })
  await nodeHere(t, { servers: url }, { name: 'off', api: false })
  const connection = await plainConnection(t, url)
  const call = callerOver(connection)
  const notified: number[] = []
  connection.subscribe('millpond.millpond.v1.default.changed', {
    callback: (_, it) => void notified.push(...it.json<{ placementGroups: [] }>().placementGroups)
  })
  t.like(await call('describe'), { shards: 64, placementGroups: 64, maxMessageBytes: 130_560 })
  await call('put', { key: 'k', fields: { n: 1 } })
  await waitFor(() => notified.length > 0, 'a notification')
  t.deepEqual([...new Set(notified)], (await call('shardOf', { keys: ['k'] })).shards)

  const { headers } = await connection.request('millpond.millpond.v1.default.put', '{"ü\\n":1')
  t.is(headers?.get('Nats-Service-Error-Code'), '400')
  t.regex(headers?.get('Nats-Service-Error') ?? '', /^the request is not JSON/)
  t.like(await call('put', ' '.repeat(131_000)), { status: 413, code: 'LIMIT_EXCEEDED' })
  const tooMany = { writes: keysOf(4097).map(key => ({ op: 'delete', key })) }
  t.is((await call('write', tooMany)).code, 'BAD_REQUEST')

  const stats: Array<{ metadata: object, endpoints: Array<{ name: string }> }> = []
  for await (const it of await connection.requestMany('$SRV.STATS', '', { maxWait: 500 })) {
    stats.push(it.json())
  }
  t.deepEqual(stats.map(it => it.metadata), [{ cluster: 'millpond', node: 'a' }])
  t.like(stats[0]?.endpoints.find(it => it.name === 'default-put'), {
    num_requests: 3,
    num_errors: 2
  })

  // A node that answered this would make a `delete` of its own reply, and count that error.
  const reply = 'millpond.millpond.v1.default.delete'
  connection.publish('millpond.millpond.v1.default.put', '{"key":"x","fields":{"n":1}}', { reply })
  t.is((await call('get', { key: 'x' })).fields, null)

  const slow = new RemoteMember(call, { leaseMs: 1000 })
  await slow.nextChanges()
  t.like((await new RemoteMember(call).nextChanges()).changes, [{ key: 'k' }])
  t.is((await slow.send('commit')).code, 'LEASE_LOST')
})

test.serial('each role of the API can do its part, and no more', async t => {
  const grantees: Array<Omit<Grantee, 'cluster'>> = [{ name: 'a', roles: ['node'] }, {
    name: 'b',
    roles: ['node']
  }, { name: 'w', roles: ['api-writer'] }, { name: 'r', roles: ['api-reader'], groups: ['eu.g'] }, {
    name: 'old',
    roles: ['node']
  }]
  const users = grantees.map(grantee => {
    const { name } = grantee
    const { publish, subscribe } = permissionsOf({ cluster: 'millpond', ...grantee })
    const granted = ({ allow }: typeof publish) => ({
      allow: allow.filter(it => name !== 'old' || !/^(?:millpond|\$SRV)\./.test(it))
    })
    const permissions = { publish: granted(publish), subscribe: granted(subscribe) }
    return { user: name, password: name, permissions }
  })
  const url = await newServer(t, `authorization: ${JSON.stringify({ users })}`)
  const nodes = await Promise.all(
    ['a', 'b', 'old'].map(name => nodeHere(t, { servers: url, user: name, pass: name }, { name }))
  )
  const writer = callerOver(await plainConnection(t, url, 'w'))
  const reader = callerOver(await plainConnection(t, url, 'r'))
  t.is((await writer('write', putsOf(keysOf(100), { n: 1 }))).status, 200)
  t.deepEqual((await reader('get', { key: 'k00001' })).fields, { n: 1 })
  const member = new RemoteMember(reader, { batchSize: 10 }, 'eu%2Eg')
  await member.catchUp()
  t.is(member.copy.size, 100)
  t.is((await nodes[2]?.cache('default').describeGroup('eu.g'))?.lag.keys, 0)
  for (
    const [call, operation] of [[writer, 'get'], [writer, 'poll.eu%2Eg'], [reader, 'put'], [reader,
      'poll.other'], [reader, 'commit.other']] as const
  ) {
    await t.throwsAsync(call(operation), { message: /permissions violation/i }, operation)
  }
})

test.serial('messages stay small at 30,000 shards', async t => {
  const url = await newServer(t)
  await nodeHere(t, { servers: url }, { caches: { default: { shards: 30_000, replicas: 1 } } })
  const call = callerOver(await plainConnection(t, url))
  await call('write', putsOf(keysOf(2000), { n: 1 }))
  const member = new RemoteMember(call, { waitMs: 1000 })
  await member.until(({ bytes, token, isCaughtUp }) => {
    t.true(bytes < 200_000 && token.length < 100, `${bytes} bytes`)
    return isCaughtUp
  })
  t.is(member.copy.size, 2000)
  await call('put', { key: 'k', fields: { n: 2 } })
  t.true((await member.nextChanges()).bytes < 500)
  const { cursors } = await call('poll.h', { placementGroups: [3], waitMs: 10_000 })
  t.deepEqual(Object.keys(cursors), ['3'])
  t.true(JSON.stringify(cursors).length < 30_000)
})
