/** A write that outlasts its Source, in a process of its own on a real nats-server. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import test from 'ava'
import { connect, openNode } from '../../../index.js'
import { waitFor } from '../../../verification/testing/support.js'
import { startNatsServer } from '../../support/nats-server.js'

const moduleAt = (path: string): string => JSON.stringify(import.meta.resolve(path))

/** It ends its Source during the first write, and that write ends with standard input. */
const programOf = (config: object, end: string): string => `
  import { once } from 'node:events'
  import { Writable } from 'node:stream'
  import { pipeline } from 'node:stream/promises'
  import { connect } from ${moduleAt('../../../index.js')}
  import { Source } from ${moduleAt('../../../connectors/index.js')}
  const client = await connect(${JSON.stringify(config)})
  const stopping = new AbortController()
  const write = ({ fields }, _, done) => {
    console.log('writing')
    setImmediate(() => ${end})
    once(process.stdin.resume(), 'end').then(() => done())
  }
  const source = new Source(client.cache('prices'), { group: 'g' })
  await pipeline(source, new Writable({ objectMode: true, write }), { signal: stopping.signal })
    .catch(() => {})
  await client.close()
`

for (const end of ['client.close()', 'stopping.abort()']) {
  test(`a write that outlasts ${end} has its key delivered again (SPEC C37)`, async t => {
    const server = await startNatsServer()
    t.teardown(() => server.stop())
    const config = { cluster: 'late', nats: { servers: server.url } }
    const node = await openNode({ ...config, caches: { prices: { shards: 1, replicas: 1 } } })
    t.teardown(() => node.close())
    const client = await connect(config)
    t.teardown(() => client.close())
    const cache = client.cache('prices')
    await cache.put('k', { price: 1 })
    const old = spawn(process.execPath, [...process.execArgv, '--input-type=module', '--eval',
      programOf(config, end)], { stdio: ['pipe', 'pipe', 'inherit'] })
    t.teardown(() => old.kill('SIGKILL'))
    await once(old.stdout, 'data')
    await cache.put('k', { price: 2 })
    let target: unknown
    void cache.handle({ group: 'g' }, ({ fields }) => target = fields['price']).ended
    await waitFor(() => target === 2, 'the next member')
    target = 1
    old.stdin.end()
    t.deepEqual(await once(old, 'exit'), [0, null])
    await waitFor(() => target === 2, 'the newer price again')
  })
}
