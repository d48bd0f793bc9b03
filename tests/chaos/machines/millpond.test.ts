/** The processes of nodes in the chaos suite. */
import test from 'ava'
import { startNode, nodeArgs } from '../../../verification/chaos/cluster-nodes.js'
import { RunScope } from '../../../verification/chaos/scope.js'
import { startNatsServer } from '../../support/nats-server.js'

test('a run that is to end early waits for no node to become ready', async t => {
  const server = await startNatsServer()
  t.teardown(() => server.kill())
  const interrupt = new AbortController()
  const scope = new RunScope(t.log, interrupt.signal)
  t.teardown(() => scope.end())
  const alone = { name: 'a', cache: 'offers', servers: [server.url], replicas: 2, expectNodes: 2 }
  const ready = startNode(scope, nodeArgs(alone))
  interrupt.abort()
  await t.throwsAsync(ready, { name: 'AbortError' })
})
