/** How a joining node fetches: in chunks, in blocks, and no faster than its store commits. */
import test, { type ExecutionContext } from 'ava'
import { limits as usual, limitsWith } from '../../../engine/limits.js'
import { decodeRoundRequest } from '../../../replication/groups/sketches.js'
import { BROKEN_TRANSFER_MS } from '../../../replication/repair/diff-transfer.js'
import { CACHE, startCluster } from '../../support/cluster.js'
import { LOST, PeerRequests } from '../../support/peer-requests.js'

const REPLY_BYTES = 1000
const limits = limitsWith({
  maxDiffReplyBytes: REPLY_BYTES,
  minAnswerBytes: REPLY_BYTES,
  maxBlockBytes: REPLY_BYTES
})

/** Node a has the records, and node b will own all of them too. Each placement group is a shard. */
async function beforeJoin (t: ExecutionContext, groups: number, records: number, bytes: number) {
  const cluster = await startCluster(t, ['a'], { seed: 1, shards: groups, groups, limits })
  const text = 'x'.repeat(bytes)
  for (let i = 0; i < records; i++) void cluster.cache('a').put(`k${i}`, { text })
  await cluster.flush()
  const hasAll = async (): Promise<void> => {
    await cluster.untilSettled()
    t.is(cluster.node('b').status().caches[CACHE]?.records, records)
  }
  return { cluster, requests: new PeerRequests(cluster), hasAll }
}

test('the chunks of a fetch grow only while they do not fill a reply', async t => {
  const chunksWith = async (records: number, bytes: number): Promise<number[]> => {
    const { cluster, requests, hasAll } = await beforeJoin(t, 30, records, bytes)
    await cluster.start('b')
    await hasAll()
    return requests.of('b', 'round').map(({ q }) => decodeRoundRequest(q, usual).groups.length)
  }
  t.deepEqual(await chunksWith(1, 1), [8, 22])
  t.deepEqual(await chunksWith(120, 200), [8, 8, 8, 6])
})

test('a node fetches no faster than its store commits', async t => {
  const records = 40
  const { cluster, requests, hasAll } = await beforeJoin(t, 64, records, 700)
  requests.delayOf = () => {
    cluster.commitMs = 2000
    return 0
  }
  await cluster.start('b')
  await cluster.time.until(() => requests.of('b', 'pull').length > 0, 'the first diff')
  await cluster.time.advance(1000)
  t.true((cluster.node('b').status().caches[CACHE]?.records ?? 0) < records / 4)
  requests.delayOf = () => 0
  cluster.commitMs = 0
  await hasAll()
})

/** Each is a block, and fills a reply. */
const BLOCKS = 6

test('a transfer whose request is lost goes on where it stopped (SPEC R28)', async t => {
  const { cluster, requests, hasAll } = await beforeJoin(t, 1, BLOCKS, REPLY_BYTES)
  let sent = 0
  requests.delayOf = ({ op }) => op === 'blocks' && ++sent === 3 ? LOST : 0
  await cluster.start('b')
  await hasAll()
  t.like(cluster.eventsOf('repair-failed'), [{ error: { code: 'TIMEOUT' } }])
  t.is(requests.of('b', 'blocks').length, BLOCKS)
})

const PARTITIONS = [['short partition goes on where it stopped', 10_000, BLOCKS], [
  'long partition starts again',
  BROKEN_TRANSFER_MS + 10_000,
  2 + BLOCKS
]] as const
for (const [title, partitionMs, expected] of PARTITIONS) {
  test(`a transfer that meets a ${title} (SPEC R28)`, async t => {
    const { cluster, requests, hasAll } = await beforeJoin(t, 1, BLOCKS, REPLY_BYTES)
    let sent = 0
    requests.delayOf = ({ op }) => {
      if (op !== 'blocks' || ++sent !== 3) return 0
      cluster.network.partition('a', 'b')
      return LOST
    }
    await cluster.start('b')
    await cluster.time.advance(partitionMs)
    t.is(cluster.node('b').status().caches[CACHE]?.records, 0, 'nothing is merged yet')
    cluster.network.heal()
    await hasAll()
    t.is(requests.of('b', 'blocks').length, expected)
  })
}
