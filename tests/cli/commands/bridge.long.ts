/** `millpond bridge` as a process. The streams are tested in tests/connectors/bridges/. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect } from '@nats-io/transport-node'
import test, { type ExecutionContext } from 'ava'
import { waitFor } from '../../../verification/testing/support.js'
import { temporaryFolder } from '../../storage/stores/temporary-folder.js'
import { millpond, output, startMillpond, startNode } from '../../support/millpond-process.js'
import { startNatsServer } from '../../support/nats-server.js'

function fileOf (t: ExecutionContext, config: object): string {
  const file = join(temporaryFolder(t), 'bridge.json')
  writeFileSync(file, `// a comment\n${JSON.stringify(config)}`)
  return file
}

/** Preloaded, it makes the optional packages look as if they were not installed. */
const WITHOUT_PEERS = `data:text/javascript,${
  encodeURIComponent(`import { registerHooks } from 'node:module'
    const isPeer = name => ['pg', '@platformatic/kafka'].includes(name)
    const resolve = (name, context, next) => next(isPeer(name) ? name + '-' : name, context)
    registerHooks({ resolve })`)
}`

test.serial('--check resolves files, and prints no secret', async t => {
  const sasl = { mechanism: 'PLAIN', user: 'me', pass: 'secret' }
  const kafka = { brokers: ['127.0.0.1:9092'], topic: 't', tls: { caFile: 'ca.pem' }, sasl }
  const file = fileOf(t, { cache: 'views', group: 'g', to: { kafka } })
  t.like(JSON.parse(await output(t, ['bridge', file, '--check'])).to.kafka, {
    tls: { caFile: join(file, '../ca.pem') },
    sasl: { user: 'me', pass: '***' }
  })
})

test.serial('--check prints no password from the query of a URL', async t => {
  const postgres = { url: 'postgres://db/shop?user=me@srv&password=hunter2', table: 't' }
  const file = fileOf(t, { cache: 'views', group: 'g', to: { postgres } })
  t.is(JSON.parse(await output(t, ['bridge', file, '--check'])).to.postgres.url, 'postgres://***')
})

test.serial('a bridge needs no optional package for NATS, and ends cleanly', async t => {
  const nats = await startNatsServer()
  t.teardown(() => nats.stop())
  const cluster = ['--cluster', 'shop', '--nats', nats.url]
  await startNode(t, [...cluster, '--cache', 'views'])
  const start = (config: object, ...flags: string[]) =>
    startMillpond(t, ['bridge', fileOf(t, config), ...cluster, ...flags], [WITHOUT_PEERS])
  const config = {
    cache: 'views',
    from: { subject: { subject: 'views', queue: 'bridges' } },
    mapping: { key: 'page', counters: { views: 1 } }
  }
  const bridge = start(config, '--metrics-port', '0')
  await waitFor(() => bridge.stderr.includes('the bridge is running'), 'the bridge')
  const connection = await connect({ servers: nats.url })
  for (let i = 0; i < 100; i++) connection.publish('views', '{"page":"home"}')
  await connection.drain()
  const [url = ''] = /http:[^"]+/.exec(bridge.stderr) ?? []
  t.regex(await (await fetch(url)).text(), /millpond_connector_read_total\{connector="source"\}/)
  const { status, stdout } = await bridge.end('SIGTERM')
  t.is(status, 0)
  t.like(JSON.parse(stdout), { source: { read: 100 }, sink: { written: 100 }, deadLetters: 0 })
  const got = await millpond(t, ['get', 'home', ...cluster, '--cache', 'views'])
  t.regex(got.stdout, /"views": ?100/)

  const address = `127.0.0.1:${nats.port}`
  const out = (to: object) => ({ cache: 'views', group: 'g', to })
  for (
    const [wrong, line] of [
      [out({ kafka: { brokers: [address], topic: 't' } }), /npm install @platformatic\/kafka\n$/],
      [out({ postgres: { url: `postgres://${address}`, table: 't' } }), /npm install pg\n$/],
      [{ ...config, deadLetters: 'dead' }, /does not run cache "dead"/]
    ] as const
  ) {
    const ended = await start(wrong).ended
    t.is(ended.status, 2, ended.stderr)
    t.regex(ended.stderr, line)
  }
})
