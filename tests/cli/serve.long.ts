/** `millpond serve` in front of a real node. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { get } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { openNode } from '../../index.js'
import { waitFor } from '../../verification/testing/support.js'
import { bytesOf, RemoteMember, replyOf, type Call } from '../node/api/callers.js'
import { startMillpond } from '../support/millpond-process.js'
import { startNatsServer } from '../support/nats-server.js'

const JSON_BODY = { 'content-type': 'application/json' }

async function served (t: ExecutionContext, flags: readonly string[] = []) {
  t.timeout(120_000)
  const nats = await startNatsServer()
  t.teardown(() => nats.stop())
  const node = await openNode({
    cluster: 'millpond',
    nats: { servers: nats.url },
    caches: { default: { replicas: 1 } }
  })
  t.teardown(() => node.close())
  const server = startMillpond(t, ['serve', '--nats', nats.url, '--port', '0', '--json', ...flags])
  await waitFor(() => server.stdout.includes('\n'), 'the address', 60_000)
  const { url } = JSON.parse(server.stdout) as { url: string }
  const caller = (headers: Record<string, string> = JSON_BODY): Call => async (path, body = {}) => {
    const request = { method: 'POST', headers, body: bytesOf(body).toString() }
    const response = await fetch(`${url}/v1/default/${path.replace('.', '/')}`, request)
    return replyOf(response.status, await response.bytes())
  }
  return { url, server, caller }
}

/** Opens a watch, and collects its text. */
async function watch (url: string, headers: Record<string, string> = {}) {
  const stop = new AbortController()
  const { body } = await fetch(url, { headers, signal: stop.signal })
  let text = ''
  const collect = async (): Promise<void> => {
    for await (const part of body ?? []) text += Buffer.from(part as Uint8Array).toString()
  }
  collect().catch(() => {})
  const until = async (wanted: string): Promise<string> => {
    await waitFor(() => text.includes(wanted) && text.endsWith('\n\n'), wanted, 20_000)
    return text
  }
  return { until, close: () => stop.abort() }
}

test.serial('serve passes calls on, streams watches, and lets no web page in', async t => {
  const { url, server, caller } = await served(t)
  t.regex(url, /^http:\/\/127\.0\.0\.1:/)
  const call = caller()
  const put = (key: string, n: number) => call('put', { key, fields: { n } })
  t.is((await put('a:1', 1)).status, 200)
  const member = new RemoteMember(call, {}, 'eu.g%20*')
  await member.catchUp()
  t.deepEqual([...member.copy], [['a:1', { n: 1 }]])
  t.like(await call('put', { key: 'k' }), { status: 400, code: 'BAD_REQUEST' })
  t.is((await call('grow')).status, 404)
  t.like(await (await fetch(`${url}/openapi.json`)).json(), { openapi: '3.1.0' })

  const path = `${url}/v1/default/watch?prefix=a:`
  const first = await watch(path)
  await first.until('event: ready')
  await put('b:1', 1)
  await put('a:2', 1)
  const seen = await first.until('"a:2"')
  first.close()
  t.notRegex(seen, /b:1/)
  for (const n of [1, 2, 3]) await put('a:3', n)
  const lastId = [...seen.matchAll(/^id: (.*)$/gm)].at(-1)?.[1] ?? ''
  const second = await watch(path, { 'last-event-id': lastId })
  const caughtUp = await second.until('event: ready')
  t.deepEqual(caughtUp.match(/"key":"[^"]*","fields":\{[^}]*\}/g), ['"key":"a:3","fields":{"n":3}'])
  const third = await watch(`${url}/v1/default/watch?key=a:1&from=earliest`, {
    'last-event-id': 'x'
  })
  t.regex(await third.until('event: ready'), /^event: expired\n.*"a:1"/s)
  t.is((await fetch(`${path}&key=k`)).status, 400)

  const remove = { key: 'a:1' }
  t.is((await caller({ 'content-type': 'text/plain' })('delete', remove)).status, 415)
  t.is(
    (await caller({ ...JSON_BODY, 'sec-fetch-site': 'cross-site' })('delete', remove)).status,
    403
  )
  const statusWith = (headers: object, method = 'GET', to = '/openapi.json') =>
    new Promise(resolve =>
      get(url + to, { method, headers: { ...headers } }, it => resolve(it.resume().statusCode))
    )
  t.is(await statusWith({ host: 'other.example' }), 403)
  t.is(await statusWith({ ...JSON_BODY, 'content-length': 9e6 }, 'POST', '/v1/default/put'), 413)
  t.deepEqual((await call('get', remove)).fields, { n: 1 })
  t.like(await server.end('SIGTERM'), { status: 0, stderr: '' })
})

test.serial('with a token, serve answers nothing without it (SPEC N10)', async t => {
  const folder = mkdtempSync(join(tmpdir(), 'millpond-serve-'))
  t.teardown(() => rmSync(folder, { recursive: true }))
  const token = 'a-token-for-this-test'
  writeFileSync(join(folder, 'token'), `${token}\n`)
  const { url, caller } = await served(t, ['--token-file', join(folder, 'token')])
  const describeWith = (given: string) =>
    caller({ ...JSON_BODY, authorization: `Bearer ${given}` })('describe')
  t.like(await caller()('describe'), { status: 401, code: 'PERMISSION_DENIED' })
  t.is((await describeWith('another')).status, 401)
  t.is((await fetch(`${url}/v1/default/watch`)).status, 401)
  t.is((await describeWith(token)).status, 200)
})
