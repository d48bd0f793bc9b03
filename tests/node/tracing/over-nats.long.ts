/** Contexts through a real nats-server, and what a bystander sees of them there. */
import test from 'ava'
import { connect } from '@nats-io/transport-node'
import { limits, type Cache } from '../../../index.js'
import { systemPorts } from '../../../node/system.js'
import { connectNats } from '../../../replication/nats/nats-transport.js'
import type { IncomingMessage } from '../../../replication/transport/transport.js'
import { waitFor } from '../../../verification/testing/support.js'
import { startNatsServer } from '../../support/nats-server.js'
import { idOf, next, spans, traced, writesOf } from './traced.js'

test.serial('a header and the record take a trace to each reader (SPEC O1, O2)', async t => {
  const server = await startNatsServer()
  t.teardown(() => server.stop())
  const cluster = traced(t, {}, { nats: { servers: server.url } })
  const replicas = await cluster.nodes(['a', 'b'], true)
  // Only now: a node that begins would take a listener to all subjects for a silent node.
  const bystander = await connect({ servers: server.url })
  t.teardown(() => bystander.close())
  const headers = new Set<string>()
  bystander.subscribe('>', {
    callback: (_, { subject, headers: given }) => {
      for (const name of given?.keys() ?? []) {
        headers.add(`${subject.split('.')[2]} ${name} ${given?.get(name)}`)
      }
    }
  })
  await bystander.flush()
  const [plain, writer] = [await cluster.client('p', false), await cluster.client('w', true)]

  await plain.put('k', { n: 1 }, { ack: 'all' })
  await bystander.flush()
  t.is(headers.size, 0)

  await writer.put('k', { n: 2 }, { ack: 'all' })
  await waitFor(() => headers.size > 0, 'the header')
  const [[put], [forward], [take]] = [spans('put prices'), spans('forward prices'),
    spans('take prices')]
  t.deepEqual([...headers], [`w traceparent 00-${put?.spanContext().traceId}-${idOf(forward)}-01`])
  t.is(take?.parentSpanContext?.spanId, idOf(forward))
  const readers: Cache[] = [...replicas, writer]
  for (const [i, cache] of readers.entries()) {
    t.deepEqual(writesOf((await next(cache, `g${i}`))[0]), [idOf(put)])
  }
})

test.serial('a message of the largest size goes without its header (SPEC O5)', async t => {
  const server = await startNatsServer()
  t.teardown(() => server.stop())
  const transport = await connectNats({ servers: server.url, name: 'a', limits, ...systemPorts })
  t.teardown(() => transport.close())
  const came: IncomingMessage[] = []
  transport.subscribe('s', message => came.push(message))
  const traceparent = `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01`
  const sizes = [transport.maxMessageBytes - 128, transport.maxMessageBytes]
  for (const size of sizes) transport.publish('s', new Uint8Array(size), undefined, traceparent)
  await waitFor(() => came.length === 2, 'both messages')
  t.deepEqual(came.map(({ bytes }) => bytes.length), sizes)
  t.deepEqual(came.map(message => message.traceparent), [traceparent, undefined])
})
