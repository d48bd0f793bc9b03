/** Each kind of credential in docs/security.md, and rotation, on real servers. */
import { copyFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { Certificates } from '../../../verification/chaos/network-nats.js'
import { Link } from '../../../verification/chaos/network-links.js'
import { connect, permissionsOf, type ClientConfig } from '../../../index.js'
import { waitFor } from '../../../verification/testing/support.js'
import { startNatsServer } from '../../support/nats-server.js'
import { newNkey, newOperator } from './operator.js'
import { newPlace, newServer, nodeWithRecord } from './places.js'

type Access = Omit<NonNullable<ClientConfig['nats']>, 'servers'> & { readonly name?: string }
type Place = ReturnType<typeof newPlace>

interface Trial {
  readonly server: string
  readonly right: Access
  readonly wrong: Access
  /** Default: the same server. */
  readonly wrongServer?: string
  /** At which the wrong one is reached. Default: that of the server. */
  readonly address?: string
}

const TIMEOUT_MS = 120_000
const USER = { user: 'u', pass: 'hush-1' }
const withPassword = (pass: string): string => `authorization { user: u, password: "${pass}" }\n`
const BY_TOKEN = 'authorization { token: "hush-1" }\n'
const FLAGS: Record<string, string> = {
  name: '--name',
  user: '--nats-user',
  pass: '--nats-pass',
  passFile: '--nats-pass-file',
  token: '--nats-token',
  tokenFile: '--nats-token-file',
  nkeyFile: '--nats-nkey',
  credsFile: '--nats-creds',
  caFile: '--tls-ca',
  certFile: '--tls-cert',
  keyFile: '--tls-key'
}

async function certificates (t: ExecutionContext) {
  const made = await Certificates.make(t) as Certificates
  const [caFile, certFile, keyFile] = ['authority.pem', 'good.pem', 'server.key']
    .map(name => made.fileOf(name)) as [string, string, string]
  const mutual = made.configOf('good').replace('}', `, ca_file: "${caFile}", verify: true }`)
  return { made, mutual, tls: { caFile, certFile, keyFile } }
}

/** A server that demands a client certificate, and what is wrong with that. */
const mutually =
  (
    wrong: (own: Certificates, other: Certificates, place: Place) => NonNullable<Access['tls']>
  ) =>
  async (t: ExecutionContext, place: Place): Promise<Trial> => {
    const [{ made, mutual, tls }, other] = [await certificates(t), await certificates(t)]
    return {
      server: mutual,
      right: { tls },
      wrong: { tls: { ...tls, ...wrong(made, other.made, place) } }
    }
  }

const TRIALS: Record<string, (t: ExecutionContext, place: Place) => Trial | Promise<Trial>> = {
  none: () => ({ server: '', right: {}, wrong: {}, wrongServer: BY_TOKEN }),
  'user and password': () => ({
    server: withPassword(USER.pass),
    right: USER,
    wrong: { ...USER, pass: 'hush-2' }
  }),
  'password in a file': (_, place) => ({
    server: withPassword(USER.pass),
    right: { user: 'u', passFile: place.file('pass', 'hush-1\n') },
    wrong: { user: 'u', passFile: join(place.folder, 'none') }
  }),
  token: () => ({ server: BY_TOKEN, right: { token: 'hush-1' }, wrong: { token: 'hush-2' } }),
  'token in a file': (_, place) => ({
    server: BY_TOKEN,
    right: { tokenFile: place.file('token', 'hush-1') },
    wrong: { tokenFile: place.folder }
  }),
  nkey (_, place) {
    const { publicKey, seed } = newNkey()
    return {
      server: `authorization { users: [{ nkey: ${publicKey} }] }`,
      right: { nkeyFile: place.file('seed', `${seed}\n`) },
      wrong: { nkeyFile: place.file('public', publicKey) }
    }
  },
  creds (_, place) {
    const operator = newOperator()
    return {
      server: operator.config,
      right: { credsFile: place.file('good.creds', operator.creds()) },
      wrong: { credsFile: place.file('old.creds', operator.creds(1000)) }
    }
  },
  'own authenticator': () => ({
    server: BY_TOKEN,
    right: { authenticator: () => ({ auth_token: 'hush-1' }) },
    wrong: {
      authenticator: () => {
        throw new Error('the vault is sealed')
      }
    }
  }),
  async TLS (t) {
    const { made, tls: { caFile } } = await certificates(t)
    const server = made.configOf('good')
    return { server, right: { tls: { caFile } }, wrong: { tls: {} }, wrongServer: '' }
  },
  async 'own authority' (t) {
    const [own, other] = [await certificates(t), await certificates(t)]
    const trusting = ({ tls: { caFile } }: typeof own) => ({ tls: { caFile } })
    return { server: own.made.configOf('good'), right: trusting(own), wrong: trusting(other) }
  },
  async "the server's certificate" (t) {
    const { made, tls: { caFile } } = await certificates(t)
    const [server, wrongServer] = [made.configOf('good'), made.configOf('expired')]
    return { server, right: { tls: { caFile } }, wrong: { tls: { caFile } }, wrongServer }
  },
  async "the server's address" (t) {
    const { made, tls: { caFile } } = await certificates(t)
    const trusting = { tls: { caFile } }
    return { server: made.configOf('good'), right: trusting, wrong: trusting, address: '127.0.0.2' }
  },
  'client certificate': mutually(() => ({ certFile: undefined, keyFile: undefined })),
  'its date': mutually(own => ({ certFile: own.fileOf('expired.pem') })),
  'its authority': mutually((_, other) => ({
    certFile: other.fileOf('good.pem'),
    keyFile: other.fileOf('server.key')
  })),
  'its key': mutually((_, other) => ({ keyFile: other.fileOf('server.key') })),
  permissions () {
    const permissions = permissionsOf({ cluster: 'millpond', name: 'a', roles: ['node'] })
    const users = JSON.stringify([{ user: USER.user, password: USER.pass, permissions }])
    const server = `authorization { users: ${users} }`
    return { server, right: { ...USER, name: 'a' }, wrong: { ...USER, name: 'b' } }
  }
}

function argsOf ({ tls, authenticator, ...rest }: Access, url: string, place: Place): string[] {
  if (authenticator !== undefined) {
    const text = `export default { nats: { authenticator: ${String(authenticator)} } }`
    return ['--nats', url, '--config', place.file('own.mjs', text)]
  }
  const flags = Object.entries({ ...rest, ...tls })
    .flatMap(([name, value]) => value === undefined ? [] : [FLAGS[name] as string, String(value)])
  return ['--nats', tls === undefined ? url : url.replace('nats:', 'tls:'), ...flags]
}

/** For each trial, the words that name the cause when the credential is wrong. */
const CAUSES: Record<string, string[]> = {
  none: ['refused the login', 'it requires a login'],
  'user and password': ['refused the login', 'check'],
  'password in a file': ['does not exist'],
  token: ['refused the login', 'check'],
  'token in a file': ['cannot be read (EISDIR)'],
  nkey: ['has no user seed'],
  creds: ['refused the login', 'expired at'],
  'own authenticator': ['authenticator threw an error'],
  TLS: ['does not offer TLS'],
  'own authority': ['from an unknown authority'],
  "the server's certificate": ['certificate has expired'],
  "the server's address": ['for another host name'],
  'client certificate': ['requires a client certificate'],
  'its date': ['expired at'],
  'its authority': ['does not trust the certificate authority'],
  'its key': ['is not the unencrypted key of'],
  permissions: ['NATS refused subscribing to _INBOX_mp.']
}

test('each trial has a cause', t => {
  t.deepEqual(Object.keys(CAUSES), Object.keys(TRIALS))
})

for (const [credential, cause] of Object.entries(CAUSES)) {
  test.serial(`${credential}: a right one works, a wrong one is named (SPEC N3)`, async t => {
    t.timeout(TIMEOUT_MS)
    const place = newPlace(t)
    const trial = await TRIALS[credential]?.(t, place) as Trial
    const { url, port } = await newServer(t, trial.server)
    const [{ name: _, ...right }, { name, ...wrong }] = [trial.right, trial.wrong]
    await nodeWithRecord(t, { servers: url, ...right })
    const got = await place.run(['get', 'k', ...argsOf(trial.right, url, place)])
    t.like(got, { status: 0, stdout: '{"n":1}\n', stderr: '' })

    const servers = trial.address !== undefined
      ? (await Link.to(t, port, trial.address)).url
      : trial.wrongServer === undefined
      ? url
      : (await newServer(t, trial.wrongServer)).url
    const error = await t.throwsAsync(
      connect({ cluster: 'millpond', name, nats: { servers, ...wrong } })
    )
    const refused = await place.run(['get', 'k', ...argsOf(trial.wrong, servers, place)])
    t.is(refused.status, 2)
    t.regex(refused.stderr, /^millpond: .+\n$/)
    for (const said of [error.message, refused.stderr]) {
      for (const words of cause) t.true(said.includes(words), said)
      t.notRegex(said, /hush|SU[A-Z2-7]{56}/)
    }
  })
}

async function isReachable (t: ExecutionContext, nats: NonNullable<ClientConfig['nats']>) {
  const client = await connect({ cluster: 'millpond', nats, connectTimeoutMs: 60_000 })
  t.deepEqual(await client.cache('default').get('k'), { n: 1 })
  await client.close()
}

test.serial('a node takes a new password, also after its file was away (SPEC N4)', async t => {
  t.timeout(TIMEOUT_MS)
  const [place, server] = [newPlace(t), await newServer(t, withPassword('hush-1'))]
  const nats = { servers: server.url, user: 'u', passFile: place.file('pass', 'hush-1') }
  const { problems } = await nodeWithRecord(t, nats)
  await server.configure(withPassword('hush-2'))
  await waitFor(() => problems.some(it => it.includes('refused the login')), 'a refusal')
  rmSync(nats.passFile)
  await waitFor(() => problems.some(it => it.includes('does not exist')), 'the missing file')
  place.file('pass', 'hush-2')
  await isReachable(t, nats)
  t.is(problems.filter(it => it.includes('does not exist')).length, 1)
})

test.serial('a node goes on with new creds when its JWT has ended (SPEC N4)', async t => {
  t.timeout(TIMEOUT_MS)
  const [place, operator] = [newPlace(t), newOperator()]
  const { url } = await newServer(t, operator.config)
  const credsFile = place.file('a.creds', operator.creds(Math.ceil(Date.now() / 1000) + 8))
  const { problems } = await nodeWithRecord(t, { servers: url, credsFile })
  await waitFor(() => problems.some(it => it.includes('expired at')), 'its end', TIMEOUT_MS)
  place.file('a.creds', operator.creds())
  await isReachable(t, { servers: url, credsFile })
})

test.serial('a node goes on with the certificates of a new authority (SPEC N4)', async t => {
  t.timeout(TIMEOUT_MS)
  const [first, second] = [await certificates(t), await certificates(t)]
  const server = await newServer(t, first.mutual)
  const nats = { servers: server.url, tls: first.tls }
  const { problems } = await nodeWithRecord(t, nats)
  await server.kill()
  const next = await startNatsServer({ port: server.port, config: second.mutual })
  t.teardown(() => next.kill())
  await waitFor(() => problems.some(it => it.includes('unknown authority')), 'a refusal')
  for (const file of ['caFile', 'certFile', 'keyFile'] as const) {
    copyFileSync(second.tls[file], first.tls[file])
  }
  await isReachable(t, nats)
})
