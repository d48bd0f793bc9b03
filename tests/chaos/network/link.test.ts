/** Links that are cut, silent and slow, between two real sockets. */
import { connect, createServer, type AddressInfo, type Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import { Link } from '../../../verification/chaos/network-links.js'
import { waitFor } from '../../../verification/testing/support.js'

/** A server that sends back what it gets, a link to it, and a socket over that. */
async function echoed (t: ExecutionContext) {
  const server = createServer(socket => socket.on('error', () => {}).pipe(socket))
  await new Promise<void>(resolve => {
    server.listen(0, '127.0.0.1', resolve)
  })
  t.teardown(() => server.close())
  const link = await Link.to(t, (server.address() as AddressInfo).port)
  const open = (): { readonly socket: Socket, text: string } => {
    const end = { socket: connect(Number(new URL(link.url).port), '127.0.0.1'), text: '' }
    end.socket.setEncoding('utf8').on('error', () => {}).on('data', (text: string) => {
      end.text += text
    })
    t.teardown(() => end.socket.destroy())
    return end
  }
  return { link, open }
}

test('bytes keep their order over a slow link, and over one that was silent', async t => {
  const { link, open } = await echoed(t)
  const end = open()
  const sent: string[] = []
  const send = (text: string): void => {
    sent.push(text)
    end.socket.write(text)
  }
  send('a')
  await waitFor(() => end.text === 'a', 'the first answer')
  link.slow({ latencyMs: 20, bytesPerSecond: 1_000_000 })
  for (let i = 0; i < 200; i++) send(`${i} `)
  link.slow({ latencyMs: 0, bytesPerSecond: Infinity })
  for (let i = 0; i < 200; i++) send(`${i} `)
  await waitFor(() => end.text === sent.join(''), 'all of it')
  link.silence(['back'])
  send('late')
  link.mend()
  await waitFor(() => end.text === sent.join(''), 'the rest')
  t.is(end.text, sent.join(''))
})

test('a link that is cut ends its connections, and refuses others until it heals', async t => {
  const { link, open } = await echoed(t)
  const before = open()
  before.socket.write('x')
  await waitFor(() => before.text === 'x', 'the answer')
  link.cut()
  await waitFor(() => before.socket.closed, 'the end')
  const refused = open()
  await waitFor(() => refused.socket.closed, 'the end of the second')
  link.mend()
  const after = open()
  after.socket.write('y')
  await waitFor(() => after.text === 'y', 'the answer')
  t.is(refused.text, '')
})

test('a receiver that reads nothing holds its sender up, and the link logs its end', async t => {
  const { link, open } = await echoed(t)
  const events: string[] = []
  link.onEvent = what => events.push(what)
  const { socket } = open()
  socket.pause()
  const chunk = Buffer.alloc(1024 * 1024)
  let mebibytes = 0
  const isTaken = (): Promise<boolean> =>
    Promise.race([new Promise<boolean>(resolve => socket.write(chunk, () => resolve(true))),
      sleep(500, false)])
  while (mebibytes < 256 && await isTaken()) mebibytes++
  t.true(mebibytes < 256, 'only the buffers of the sockets take bytes')
  link.cut()
  await waitFor(() => events.length === 2, 'the end')
  t.regex(events.join(), /^a connection begins,a connection ends: \d+ bytes there/)
})
