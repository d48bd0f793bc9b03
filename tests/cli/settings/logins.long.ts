/** A login goes only to the servers that it was configured for. */
import { once } from 'node:events'
import { createServer, type AddressInfo } from 'node:net'
import test, { type ExecutionContext } from 'ava'
import { newPlace } from './places.js'

const TOKEN = 'hush-hush'
const INFO = { version: '2.9.0', auth_required: true, headers: true, max_payload: 2 ** 20 }

/** A mock server that asks for a login, records it, and refuses it. */
async function recordingServer (t: ExecutionContext) {
  let received = ''
  const server = createServer(socket => {
    socket.on('error', () => {})
    socket.write(`INFO ${JSON.stringify(INFO)}\r\n`)
    socket.setEncoding('utf8').on('data', (text: string) => {
      received += text
      if (text.includes('PING')) socket.end("-ERR 'Authorization Violation'\r\n")
    })
  }).listen(0, '127.0.0.1')
  t.teardown(() => void server.close())
  await once(server, 'listening')
  return {
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    /** Whether the last command has sent the token. */
    gotToken (): boolean {
      t.regex(received, /^CONNECT /)
      const got = received.includes(TOKEN)
      received = ''
      return got
    }
  }
}

test.serial('the login of a context goes to its own servers only (SPEC N1)', async t => {
  const [place, own, other] = [newPlace(t), await recordingServer(t), await recordingServer(t)]
  await place.run(['context', 'add', 'prod', '--select', '--nats', `nats://${own.address}`,
    '--nats-token', TOKEN])
  const { stderr } = await place.run(['get', 'k', '--nats', other.address])
  t.regex(stderr, /^millpond: the login of context prod is not sent/)
  t.false(other.gotToken(), 'by a flag')
  await place.run(['get', 'k'], `MILLPOND_NATS_SERVERS=${other.address}`)
  t.false(other.gotToken(), 'by a variable')
  await place.run(['get', 'k', '--nats', `${own.address},${other.address}`])
  t.deepEqual([own.gotToken(), other.gotToken()], [false, false], 'beside its own')
  await place.run(['get', 'k', '--nats', own.address])
  t.true(own.gotToken(), 'its own server, spelled differently')
})

test.serial('a context without servers is one for the default server (SPEC N1)', async t => {
  const [place, other] = [newPlace(t), await recordingServer(t)]
  await place.run(['context', 'add', 'local', '--select', '--nats-token', TOKEN])
  await place.run(['get', 'k', '--nats', other.address])
  t.false(other.gotToken())
})

test.serial('files and variables bind a login only if they name servers (SPEC N1)', async t => {
  const [place, own, other] = [newPlace(t), await recordingServer(t), await recordingServer(t)]
  const get = ['get', 'k', '--nats', other.address]
  await place.run(get, `MILLPOND_NATS_SERVERS=${own.address}`, `MILLPOND_NATS_TOKEN=${TOKEN}`)
  t.false(other.gotToken())
  await place.run(get, `MILLPOND_NATS_TOKEN=${TOKEN}`)
  t.true(other.gotToken())
  place.file('millpond.config.json', { nats: { servers: [own.address], user: 'u', pass: TOKEN } })
  await place.run(get)
  t.false(other.gotToken())
  place.file('millpond.config.json', { nats: { token: TOKEN } })
  await place.run(get)
  t.true(other.gotToken())
})
