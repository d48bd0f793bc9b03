/** The `nats` command against the service. */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import test from 'ava'
import { newServer, nodeHere } from './servers.js'

test('the nats command lists and calls the service', async t => {
  const url = await newServer(t, undefined, 900_000) // the first run builds the command
  const run = promisify(execFile)
  const script = join(import.meta.dirname, '../../../scripts/ensure-server.mjs')
  const program = (await run(process.execPath, [script, 'nats'])).stdout.trim().split('\n').at(-1)
  await nodeHere(t, { servers: url })
  const nats = async (...args: string[]): Promise<string> =>
    (await run(program ?? '', ['--no-context', '--server', url, ...args])).stdout
  t.regex(await nats('service', 'list'), /millpond/)
  t.regex(await nats('service', 'info', 'millpond'), /v1\.default\.poll\.\*/)
  await nats('req', 'millpond.millpond.v1.default.put', '{"key":"k","fields":{"n":1}}')
  const got = await nats('req', '--raw', 'millpond.millpond.v1.default.get', '{"key":"k"}')
  t.deepEqual(JSON.parse(got), { fields: { n: 1 } })
})
