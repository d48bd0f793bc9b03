/** `millpond node` with its defaults: where its data is, its name, and when a new cache begins. */
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { startNode } from '../../verification/chaos/cluster-nodes.js'
import { waitFor } from '../../verification/testing/support.js'
import { temporaryFolder } from '../storage/stores/temporary-folder.js'
import { millpond, startMillpond } from '../support/millpond-process.js'
import { startNatsServer } from '../support/nats-server.js'

async function placeOf (t: ExecutionContext): Promise<string[]> {
  t.timeout(180_000)
  const nats = await startNatsServer()
  t.teardown(() => nats.stop())
  return ['--nats', nats.url, '--shards', '4']
}

test.serial('a node needs either --data or --memory', async t => {
  const place = await placeOf(t)
  const neither = await millpond(t, ['node', ...place])
  t.is(neither.status, 2)
  t.regex(neither.stderr, /give --data <dir> .* or --memory/)
  const both = await millpond(t, ['node', ...place, '--memory', '--data', temporaryFolder(t)])
  t.is(both.status, 2)
  t.regex(both.stderr, /--memory and --data are both given/)
})

test.serial('a node keeps its name in its directory', async t => {
  const flags = [...await placeOf(t), '--replicas', '1', '--data', temporaryFolder(t)]
  const nameWith = async (...more: string[]): Promise<string | undefined> => {
    const { stdout } = await (await startNode(t, [...flags, ...more])).end()
    return /node=(\S+)/.exec(stdout)?.[1]
  }
  const drawn = await nameWith()
  t.regex(drawn ?? '', /^node-/)
  t.is(await nameWith(), drawn)
  t.is(await nameWith('--name', 'given'), 'given')
  t.is(await nameWith(), 'given')
})

test.serial('a new cache begins with as many nodes as replicas, and says so', async t => {
  const [place, folder] = [await placeOf(t), temporaryFolder(t)]
  const first = startMillpond(t, ['node', ...place, '--data', join(folder, 'a')])
  const line = /"level":"warn".* is waiting for 1 more node.*single node, use --expect-nodes 1/
  await waitFor(() => line.test(first.stderr), 'the line of the wait', 60_000)
  t.is(first.stdout, '')
  await startNode(t, [...place, '--data', join(folder, 'b')])
  await waitFor(() => first.stdout.startsWith('ready'), 'the first node', 60_000)
  t.is(first.stderr.split('\n').filter(it => line.test(it)).length, 1)
})
