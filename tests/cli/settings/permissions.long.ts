/** The blocks of `millpond permissions` on a real server: what each role may do, and what not. */
import test, { type ExecutionContext } from 'ava'
import { connect, limits, type Cache, type MillpondClient,
  type MillpondError } from '../../../index.js'
import { systemPorts } from '../../../node/system.js'
import { patternTokens } from '../../../replication/membership/presence-probe.js'
import { Messenger } from '../../../replication/transport/messenger.js'
import { subjectsOf } from '../../../replication/transport/subjects.js'
import { connectNats } from '../../../replication/nats/nats-transport.js'
import { waitFor } from '../../../verification/testing/support.js'
import { output, startNode } from '../../support/millpond-process.js'
import { newPlace, newServer } from './places.js'

const USERS = { a: 'node', b: 'node', writer: 'writer', reader: 'reader', admin: 'admin' }
const ODD_GROUP = 'eu.* > "ü" $x'
const OWN_GROUPS = ['g', 'h', 'paused', 'unpaused', ODD_GROUP]
const subjects = subjectsOf('millpond')

async function secured (t: ExecutionContext) {
  t.timeout(180_000)
  const users = await Promise.all(
    Object.entries(USERS).map(async ([user, role]) => {
      const groups = role === 'reader' ? OWN_GROUPS.flatMap(group => ['--group', group]) : []
      const block = await output(t, ['permissions', '--role', role, '--name', user, ...groups])
      return `{ user: ${user}, password: ${user}\n${block} }`
    })
  )
  const { url } = await newServer(t, `authorization { users: [${users.join('\n')}] }`)
  return {
    flags: (
      user: string
    ) => ['--nats', url, '--name', user, '--nats-user', user, '--nats-pass', user],
    nats: (user: string) => ({ servers: url, user, pass: user })
  }
}

async function all<T> (items: AsyncIterable<T>): Promise<T[]> {
  const list: T[] = []
  for await (const item of items) list.push(item)
  return list
}

/** An increment that may have taken effect has the denial as its cause. */
function codeOf (error: unknown): string {
  const { code, cause } = error as MillpondError
  return code === 'OUTCOME_UNKNOWN' ? codeOf(cause) : code
}

type Use = (cache: Cache, client: MillpondClient, admin: Cache) => Promise<unknown>

const USES: ReadonlyArray<readonly [what: string, roles: string, use: Use]> = [
  ['put', 'writer admin', it => it.put('k', { n: 1 })],
  ['increment', 'writer admin', it => it.increment('k', 'count')],
  ['addToSet', 'writer admin', it => it.addToSet('k', 'tags', ['x', 'y'])],
  ['removeFromSet', 'writer admin', it => it.removeFromSet('k', 'tags', 'x')],
  ['delete', 'writer admin', it => it.delete('other')],
  ['get', 'reader admin', it => it.get('k')],
  ['scan', 'reader admin', it => all(it.scan())],
  ['export', 'reader admin', it => all(it.export())],
  ['status', 'reader admin', (_, client) => client.statusOf('a')],
  ['consume', 'reader admin', async it => {
    for await (const batch of it.consume({ group: 'g', member: true, stopWhenIdleMs: 500 })) {
      await batch.commit()
    }
  }],
  ['resetGroup', 'reader admin', it => it.resetGroup('h', 'latest')],
  ['resetGroup of an odd name', 'reader admin', it => it.resetGroup(ODD_GROUP, 'latest')],
  ['resetGroup of another', 'admin', it => it.resetGroup('eu.x', 'latest')],
  ['describeGroup of another', 'reader admin', it => it.describeGroup('eu.x')],
  ['consume of another', 'admin', it => all(it.consume({ group: 'eu.x', stopWhenIdleMs: 500 }))],
  ['forgetGroup of another', 'admin', async (it, _, admin) => {
    await admin.resetGroup('other', 'latest')
    await it.forgetGroup('other')
  }],
  ['pauseGroup', 'admin', it => it.pauseGroup('h')],
  ['forgetGroup', 'reader admin', async it => {
    await it.resetGroup('unpaused', 'latest')
    await it.forgetGroup('unpaused')
  }],
  ['forgetGroup of a paused one', 'admin', async (it, _, admin) => {
    await admin.resetGroup('paused', 'latest')
    await admin.pauseGroup('paused')
    await it.forgetGroup('paused')
  }],
  ['forget', 'admin', (_, client) => client.forget('nobody')],
  ['purge', 'admin', (it, client) => client.purge(it.name, { force: true })],
  ['place', 'admin', (_, client) => client.place(client.nodes[0] ?? '', {})],
  ['split', 'admin', async (it, client) => {
    const { caches } = await client.statusOf(client.nodes[0] ?? '')
    await client.split(it.name, caches[it.name]?.shards ?? 0)
  }],
  ['merge', 'admin', async (it, client) => {
    const { caches } = await client.statusOf(client.nodes[0] ?? '')
    await client.merge(it.name, caches[it.name]?.shards ?? 0)
  }],
  ['setReplicas', 'admin', (it, client) => client.setReplicas(it.name, 2)],
  ['import', 'admin', (it, _, admin) => it.import(admin.export())]
]

test.serial('nodes, clients and commands do no more than their roles (SPEC N5, N6)', async t => {
  const { flags, nats } = await secured(t)
  const start = (name: string) => startNode(t, [...flags(name), '--shards', '4'])
  const nodes = [await start('a'), await start('b')]
  const clientOf = async (name: string) => {
    const client = await connect({ cluster: 'millpond', name, nats: nats(name) }, { onEvent () {} })
    t.teardown(() => client.close())
    return client
  }
  const admin = (await clientOf('admin')).cache('default')
  for (const role of ['admin', 'writer', 'reader']) {
    for (const [what, roles, use] of USES) {
      const client = await clientOf(role)
      if (what === 'pauseGroup') await admin.resumeGroup('h')
      const code = await use(client.cache('default'), client, admin)
        .then(() => 'done', codeOf)
      t.is(code, roles.includes(role) ? 'done' : 'PERMISSION_DENIED', `${what} of a ${role}`)
      await client.close()
    }
    await admin.resumeGroup('h')
  }
  t.like(await admin.describeGroup('paused'), { pausedShards: 4, committedShards: 4 })
  const [place, rows] = [newPlace(t), '{"id":"k2","n":2}\n']
  const ingest = ['ingest', place.file('rows.ndjson', rows), '--key', 'id']
  t.like(await place.run([...ingest, ...flags('writer')]), { status: 0 })
  t.like(await place.run(['get', 'k2', ...flags('reader')]), { stdout: '{"n":2}\n', stderr: '' })
  t.like(await place.run(['status', ...flags('reader')]), { status: 0, stderr: '' })
  t.like(JSON.parse(await output(t, ['put', 'k3', 'n=1', ...flags('writer')])), { ack: 'in-sync' })
  const denied = await place.run(['get', 'k2', ...flags('writer')])
  t.regex(denied.stderr, /^millpond: NATS refused publishing on mp\.millpond\.q\.[ab]: .*\n$/)
  const intruder = await place.run(['node', '--memory', '--log-level', 'silent', ...flags('admin')])
  t.like(intruder, { status: 2, stdout: '' })
  t.regex(intruder.stderr, /^millpond: NATS refused .*\n$/)
  for (const node of nodes) {
    t.like(await node.end(), { status: 0 })
    t.notRegex(node.stderr, /connection-problem/)
  }
})

test.serial('each command that NATS denies ends with 2, and says so (SPEC N6)', async t => {
  const [{ flags }, place] = [await secured(t), newPlace(t)]
  await startNode(t, [...flags('a'), '--shards', '4'])
  await output(t, ['put', 'k', 'n=1', ...flags('admin')])
  const exported = place.file('all.ndjson', await output(t, ['export', ...flags('admin')]))
  const denied = {
    reader: [['put', 'k', 'n=1'], ['import', exported], ['ingest',
      place.file('rows.csv', 'id,n\nk,2\n'), '--key', 'id']],
    writer: [['dump'], ['status'], ['top', '--count', '1'], ['consume', '--group', 'g']]
  }
  for (const [user, commands] of Object.entries(denied)) {
    for (const args of commands) {
      const { status, stderr } = await place.run([...args, ...flags(user)])
      t.is(status, 2, `${args[0]}: ${stderr}`)
      t.regex(stderr, /^millpond: .*NATS refused /m)
    }
  }
})

test.serial('no user speaks for another, hears it, or asks past its role (SPEC N5)', async t => {
  const { flags, nats } = await secured(t)
  await startNode(t, [...flags('a'), '--shards', '4'])
  const open = async (name: string) => {
    const denied: string[] = []
    const transport = await connectNats({
      ...nats(name),
      ...systemPorts,
      name,
      limits,
      inboxPrefix: subjects.inbox(name),
      onProblem: error => denied.push((error as { subject: string }).subject)
    })
    t.teardown(() => transport.close())
    return { transport, denied }
  }
  const ofA = [subjects.heartbeat('a'), subjects.deltas('default', 'a', 'b'),
    subjects.peer('b', 'a'), subjects.acks('b', 'a'), subjects.hints('default', 'a')]
  const toA = [subjects.writes('a'), subjects.requests('a'), subjects.administration('a'),
    subjects.peerAll('a'), subjects.deltasTo('default', 'a'), `${subjects.inbox('a')}.>`]
  const ofNodes = [subjects.presence('default', patternTokens(1))]
  for (const name of ['b', 'writer', 'reader', 'admin']) {
    const [speaker, listener] = [await open(name), await open(name)]
    const overheard = name === 'b' ? toA : [...toA, ...ofNodes]
    for (const subject of ofA) speaker.transport.publish(subject, new Uint8Array(1))
    for (const pattern of overheard) listener.transport.subscribe(pattern, () => {})
    await waitFor(
      () => speaker.denied.length >= ofA.length && listener.denied.length >= overheard.length,
      `the denials of ${name}`
    )
    t.deepEqual([speaker.denied, listener.denied], [ofA, overheard])
  }
  const { transport } = await open('reader')
  const messenger = new Messenger({ transport, limits, ports: systemPorts, onEvent () {} })
  t.teardown(() => messenger.close())
  const overheard: string[] = []
  const { transport: ofB } = await open('b')
  ofB.subscribe(subjects.writes('b'), ({ subject }) => overheard.push(subject))
  await ofB.flush()
  const publish = transport.publish.bind(transport)
  transport.publish = (subject, bytes, replyTo) =>
    publish(subject, bytes, subjects.writes('b')) && publish(subject, bytes, replyTo)
  const request = { op: 'forget', cache: 'default', store: 'b' }
  const kind = { what: 'it', changes: true }
  await t.throwsAsync(messenger.request(subjects.requests('a'), request, 30_000, kind), {
    message: /sent on the subject mp\.millpond\.adm\.a/
  })
  const commit = { op: 'commit', cache: 'default', consumerGroup: 'other', cursors: [] }
  for (const subject of [subjects.requests('a'), subjects.groupRequests('a', 'g')]) {
    await t.throwsAsync(messenger.request(subject, commit, 30_000, kind), {
      message: /sent on the subject mp\.millpond\.q\.a\.group\.other/
    })
  }
  await ofB.flush()
  t.deepEqual(overheard, [], 'no answer goes where its asker may not publish')
})
