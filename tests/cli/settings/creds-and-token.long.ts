/** Creds together with a token, as a server with an auth callout asks for. */
import test from 'ava'
import { listenFor, upstreamOf } from '../../replication/transport/nats/servers.js'
import { newOperator } from './operator.js'
import { newPlace, newServer, nodeWithRecord } from './places.js'

test('a login has both the JWT and the token, from any mix of sources', async t => {
  t.timeout(300_000)
  const [place, operator] = [newPlace(t), newOperator()]
  const { port } = await newServer(t, `${operator.config}authorization { timeout: 30 }`)
  const logins: string[] = []
  const servers = await listenFor(t, client => {
    client.once('data', line => logins.push(String(line)))
    client.pipe(upstreamOf(client, port)).pipe(client)
  })
  const credsFile = place.file('a.creds', operator.creds())
  await nodeWithRecord(t, { servers, credsFile, token: 'library' })

  const found = { status: 0, stdout: '{"n":1}\n', stderr: '' }
  const file = place.file('creds.json', { nats: { servers, credsFile } })
  t.like(await place.run(['get', 'k', '--config', file], 'MILLPOND_NATS_TOKEN=variable'), found)
  const flags = ['--nats-creds', credsFile, '--nats-token-file', place.file('token', 'context\n')]
  t.like(await place.run(['context', 'add', 'both', '--nats', servers, ...flags]), { status: 0 })
  t.like(await place.run(['get', 'k', '--context', 'both']), found)
  t.like(await place.run(['get', 'k', '--context', 'both', '--nats-token', 'flag']), found)

  const tokens = logins.map(login => /"auth_token":"(\w+)"/.exec(login)?.[1])
  t.deepEqual(tokens, ['library', 'variable', 'context', 'flag'])
  for (const login of logins) t.regex(login, /"jwt":"eyJ/)
})
