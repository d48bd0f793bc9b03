/** A node that is told to end: its exit status, and the answers of its port meanwhile. */
import test, { type ExecutionContext } from 'ava'
import { waitFor } from '../../verification/testing/support.js'
import { startNode, type MillpondProcess } from '../support/millpond-process.js'
import { startNatsServer } from '../support/nats-server.js'

/** A node in memory that cannot hand over, so that it takes all its time to leave. */
async function cutOffNode (t: ExecutionContext): Promise<MillpondProcess> {
  const nats = await startNatsServer()
  t.teardown(() => nats.kill())
  const node = await startNode(t, ['--cluster', 'stopped', '--nats', nats.url, '--cache', 'offers',
    '--shards', '4', '--metrics-port', '0'])
  await nats.kill()
  await waitFor(() => node.stderr.includes('"connected":false'), 'the node to miss its server')
  return node
}

test('a node in memory that could not hand over ends with status 1 (SPEC R23, R24)', async t => {
  const node = await cutOffNode(t)
  const url = /metrics=(\S+)\/metrics/.exec(node.stdout)?.[1] ?? ''
  node.child.kill('SIGTERM')
  await waitFor(() => node.stderr.includes('"stopping"'), 'the node to begin to leave')
  t.is((await fetch(`${url}/readyz`)).status, 503)
  const { status, stderr } = await node.ended
  t.is(status, 1)
  t.regex(stderr, /stopped before other nodes had all its data of offers/)
})

test('a signal that npm passes on as well is no second one (SPEC R23)', async t => {
  const node = await cutOffNode(t)
  // Two signals of one kind may be delivered as one.
  node.child.kill('SIGINT')
  t.regex((await node.end('SIGTERM')).stderr, /drain-ended/)
})

test('a later signal ends a node at once', async t => {
  const node = await cutOffNode(t)
  const again = setInterval(() => node.child.kill('SIGINT'), 100)
  t.teardown(() => clearInterval(again))
  t.is((await node.ended).status, 130)
})
