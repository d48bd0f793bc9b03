/** The page of real processes: `millpond node` with its least permissions, and `demo --watch`. */
import { setTimeout as sleep } from 'node:timers/promises'
import test from 'ava'
import { connect, permissionsOf, type Role } from '../../index.js'
import { waitFor } from '../../verification/testing/support.js'
import { newPlace, newServer } from '../cli/settings/places.js'
import { startMillpond, startNode } from '../support/millpond-process.js'
import { TOKEN, viewerOf } from './served.js'

test.serial('all works under the role of a node, and no token is printed (SPEC W3)', async t => {
  const roles: Record<string, Role> = { a: 'node', b: 'node', admin: 'admin' }
  const users = Object.entries(roles).map(([name, role]) => ({
    user: name,
    password: name,
    permissions: permissionsOf({ cluster: 'millpond', name, roles: [role] })
  }))
  const { url } = await newServer(t, `authorization { users: ${JSON.stringify(users)} }`)
  const start = (name: string, ...more: string[]) =>
    startNode(t, ['--nats', url, '--name', name, '--nats-user', name, '--nats-pass', name,
      '--shards', '16', '--replicas', '1', '--metrics-port', '0', '--json', ...more])
  const a = await start('a', '--admin-token-file', newPlace(t).file('token', `${TOKEN}\n`))
  const b = await start('b', '--dashboard', 'off')
  const [ofA = '', ofB] = [a, b].map(it => (JSON.parse(it.stdout) as { metrics: string }).metrics)
  t.is((await fetch(new URL('/', ofB))).status, 404)
  const nats = { servers: url, user: 'admin', pass: 'admin' }
  const client = await connect({ cluster: 'millpond', name: 'admin', nats })
  t.teardown(() => client.close())
  await client.cache('default').putMany(Array.from({ length: 40 }, (_, n) => [`k${n}`, { n }]))
  await client.cache('default').resetGroup('g', 'latest') // the page makes no group
  const admin = viewerOf(ofA, TOKEN)
  for (const action of ['reset', 'pause', 'resume']) {
    t.like(await admin.act({ action, cache: 'default', group: 'g', to: 'earliest' }), {
      status: 200
    })
  }
  const { nodes, caches } = await admin.overviewWhen(
    'all to be well',
    it => !it.isPartial && it.alerts.length === 0 && it.nodes[1]?.status?.value !== undefined
  )
  t.deepEqual(nodes.map(it => it.name), ['a', 'b'])
  t.like(caches[0]?.consumers?.value?.groups, [{ lag: { keys: 40 } }])
  t.is(
    (await admin.get<{ records: unknown[] }>('records', { cache: 'default' })).records.length,
    40
  )
  const changes = admin.states('default', 'k1')
  await changes.next()
  await client.cache('default').put('k1', { n: 'new' })
  t.like((await changes.next()).value, { fields: [{ text: '"new"' }] })
  const heat = await admin.raw('heat', { cache: 'default' })
  t.is(heat.headers.get('x-unanswered-nodes'), '0')
  const { status, stdout, stderr } = await a.end()
  t.is(status, 0)
  t.regex(stderr, /"action":"pause".*"action of the dashboard"/)
  t.false((stdout + stderr).includes(TOKEN))
})

test.serial('settings of the page are checked, and --check hides the token (SPEC W3)', async t => {
  const { run } = newPlace(t)
  const checked = await run(['node', '--check'], `MILLPOND_DASHBOARD_ADMIN_TOKEN=${TOKEN}`)
  t.regex(checked.stdout, /dashboard\.adminToken +"\(hidden\)"/)
  for (const wrong of [['--admin-token-file', TOKEN], ['--dashboard', 'all']]) {
    const { status, stderr } = await run(['node', '--check', ...wrong])
    t.is(status, 2)
    t.true(stderr.includes(`${wrong[0]}`) && !stderr.includes(TOKEN), stderr)
  }
})

test.serial('demo --watch prints its address, and runs until it is ended (SPEC W1)', async t => {
  const demo = startMillpond(t, ['demo', '--watch'])
  t.teardown(() => {
    if (!t.passed) t.log(`the demo's status: ${demo.child.exitCode}; stderr: ${demo.stderr}`)
  })
  await waitFor(() => demo.stdout.includes('token'), 'the address', 60_000)
  const viewer = viewerOf(
    /http:\S+/.exec(demo.stdout)?.[0] ?? '',
    /token: (\w+)/.exec(demo.stdout)?.[1]
  )
  await viewer.overviewWhen('its groups', it => it.caches[1]?.consumers?.value?.groups.length === 4)
  t.like(await viewer.get('access'), { isAdmin: true })
  t.like(await demo.end('SIGINT'), { status: 0, stderr: '' })
})

test.serial('demo --watch goes on after a stall in which its calls time out (SPEC W1)', async t => {
  const demo = startMillpond(t, ['demo', '--watch'])
  await waitFor(() => demo.stdout.includes('token'), 'the address', 60_000)
  const viewer = viewerOf(/http:\S+/.exec(demo.stdout)?.[0] ?? '')
  await viewer.overviewWhen('its groups', it => it.caches[1]?.consumers?.value?.groups.length === 4)
  demo.child.kill('SIGSTOP')
  await sleep(9000)
  demo.child.kill('SIGCONT')
  await sleep(2000)
  t.is(demo.child.exitCode, null, demo.stderr)
  const { status, stderr } = await demo.end('SIGINT')
  t.is(status, 0, stderr)
})
