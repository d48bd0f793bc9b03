/** `place` and `drain` as operators run them. */
import test from 'ava'
import { millpond, startNode } from '../../support/millpond-process.js'
import { startNatsServer } from '../../support/nats-server.js'

test('a node is given a place, is drained, and is not missed (SPEC R44, R45)', async t => {
  const server = await startNatsServer()
  t.teardown(() => server.stop())
  const where = ['--cluster', 'c', '--nats', server.url]
  const run = (args: string[]) => millpond(t, [...args, ...where])
  const shape = ['--shards', '8', '--replicas', '1', '--expect-nodes', '2']
  const node = (name: string) => startNode(t, [...where, ...shape, '--name', name])
  const [, b] = await Promise.all([node('a'), node('b')])
  const placed = await run(['place', 'b', '--to-weight', '1000', '--to-zone', 'east'])
  t.is(placed.stdout, '{"node":"b","weight":1000,"zone":"east","isDrained":false}\n', placed.stderr)
  t.is((await run(['put', 'k', 'n=1'])).status, 0)
  t.regex((await run(['drain', 'x'])).stderr, /no node "x" is heard; there are a, b\n/)

  const drained = await run(['drain', 'b'])
  t.is(drained.status, 0, drained.stderr)
  t.regex(drained.stdout, /\{"node":"b","groupsLeft":\{"default":0\}\}\n$/)
  t.regex((await run(['status'])).stdout, /\nb is drained/)
  await b.end('SIGKILL')
  t.regex((await run(['get', 'k'])).stdout, /"n":1/)
})

test('the only node stays drained, keeps its data, and says so (SPEC R45)', async t => {
  const server = await startNatsServer()
  t.teardown(() => server.stop())
  const where = ['--cluster', 'd', '--nats', server.url]
  await startNode(t, [...where, '--shards', '8', '--name', 'a'])
  const { status, stderr } = await millpond(t, ['drain', 'a', ...where])
  t.is(status, 1)
  t.regex(stderr, /a keeps 8 placement groups of default: it hears too few other nodes/)
  t.regex((await millpond(t, ['drain', 'a', '--undo', ...where])).stdout, /"isDrained":false/)
})
