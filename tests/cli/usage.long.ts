/** A mistake in the arguments is named as what it is, with the help that has the answer. */
import test from 'ava'
import { failureOf } from '../../cli/failure.js'
import { run } from '../../cli/program.js'
import { openNode } from '../../node/open-node.js'
import { temporaryFolder } from '../storage/stores/temporary-folder.js'
import { millpond } from '../support/millpond-process.js'
import { startNatsServer } from '../support/nats-server.js'

const WRONG: ReadonlyArray<readonly [args: string[], line: RegExp]> = [
  [['status', '--json=x'], /^--json takes no value; see millpond status --help$/],
  [['groups', '--json=x'], /^--json takes no value/],
  [['groups', 'descibe', 'g'], /^unknown command 'descibe'.*describe.*millpond groups --help$/],
  [['context', 'bogus'], /^unknown command 'bogus'.*see millpond context --help$/],
  [['groups', 'reset', 'g'], /see millpond groups reset --help$/],
  [['store', 'backup', 'd'], /see millpond store backup --help$/],
  [['node', '--check', '--dashboard-hosts', 'a,http://x/', '--metrics-port', '0'],
    /got "http:\/\/x\/"$/],
  [['node', '--check', '--zone', ''], /^--zone "": give a name/],
  [['context', 'add', 'z', '--cache', 'a/b'], /cache name.*a\/b/],
  [['put', 'k', 'a=1', '--ttl', '5s'], /^--ttl "5s": .* in milliseconds$/],
  [['top', '--every', '5s'], /^--every "5s": .* in milliseconds$/]
]

for (const [args, line] of WRONG) {
  test.serial(`millpond ${args.join(' ')} is refused with its fix`, async t => {
    Object.assign(process.env, { MILLPOND_CONFIG: '', XDG_CONFIG_HOME: temporaryFolder(t) })
    const failure = failureOf(await t.throwsAsync(run(args)))
    t.regex(failure.line, line)
    t.is(failure.status, 2)
  })
}

test.serial('a beginning in the future is a wrong flag, and no wrong clock', async t => {
  t.timeout(120_000)
  const nats = await startNatsServer()
  t.teardown(() => nats.stop())
  const caches = { offers: { shards: 4, replicas: 1 } }
  const node = await openNode({ cluster: 'c', nats: { servers: nats.url }, caches })
  t.teardown(() => node.close())
  await node.whenReady()
  await node.cache('offers').put('k', { n: 1 })
  await node.cache('offers').resetGroup('g', 'latest')
  const flags = ['2099-01-01', '--cluster', 'c', '--nats', nats.url, '--cache', 'offers']
  for (const args of [['groups', 'reset', 'g', '--to'], ['consume', '--group', 'g', '--from']]) {
    const { line, status } = failureOf(await t.throwsAsync(run([...args, ...flags])))
    t.regex(line, /^--(?:to|from) 2099-01-01\S* lies in the future: give .*latest/)
    t.is(status, 2)
  }
})

test('a node whose login may not subscribe ends with one line (SPEC N6)', async t => {
  t.timeout(120_000)
  const nats = await startNatsServer({
    config: 'authorization { users: [{ user: u, password: p, ' +
      'permissions: { subscribe: { deny: ">" } } }] }'
  })
  t.teardown(() => nats.stop())
  const { status, stderr } = await millpond(t, ['node', '--memory', '--nats', nats.url,
    '--nats-user', 'u', '--nats-pass', 'p', '--log-level', 'warn'])
  t.is(status, 2)
  t.regex(stderr, /^millpond: [^\n]*\n$/)
})
