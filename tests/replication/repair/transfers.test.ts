/** Transfers in blocks that meet another transfer, a purge or a drop between two replies. */
import test from 'ava'
import { TimeoutError } from '../../../engine/errors.js'
import { limits as usual } from '../../../engine/limits.js'
import type { Timing } from '../../../engine/timing.js'
import { blocksOfDiff, decodePosition } from '../../../replication/peers/shard-diffs.js'
import { tombstoneChunk } from '../../../replication/peers/peer-protocol.js'
import type { ShardSet } from '../../../storage/shard-set.js'
import { Transfers, type TransfersParts } from '../../../replication/repair/diff-transfer.js'
import { VirtualTime } from '../../support/virtual-time.js'
import { del, dump, openShard, put } from '../../engine/shards.js'

/** Each answer of a pass has one record. */
const limits = { ...usual, maxBlockBytes: 1, maxDiffReplyBytes: 1, maxUpdateBytes: 1000 }
const RECORDS = 5

/** @param onAsked is told the number of each request, from 1 */
function pair (onAsked: (request: number) => unknown = () => {}) {
  const time = new VirtualTime(1)
  const ends = { from: openShard(1), to: openShard(2), requests: 0 }
  for (let i = 0; i < RECORDS; i++) ends.from.write(put(`k${i}`, 1, { i }))
  const sender = {
    stateVector: () => ends.from.stateVector,
    withShard: (_: number, __: unknown, work: () => unknown) => work(),
    withRecords: () => ends.from,
    incarnationOf: () => 1
  } as unknown as ShardSet
  const ask = async (_: unknown, op: string, asked: never) => {
    if (op === 'tombstones') return tombstoneChunk(sender, asked, limits)
    await onAsked(++ends.requests)
    return blocksOfDiff(ends.from, decodePosition(asked, limits), limits)
  }
  const parts = {
    client: { ask, replyBytesFor: () => Infinity },
    shards: {
      known: () => ends.to.known,
      horizon: () => ends.to.horizon,
      isSpilled: () => false,
      during: (_: number, work: () => unknown) => work()
    }
  }
  const transfers = new Transfers(
    { limits, ports: time.ports('a'), timing: { requestTimeoutMs: 3000 } as Timing },
    parts as unknown as TransfersParts
  )
  const fetch = (incarnation = 1) =>
    transfers.fetch({
      peer: { id: 'b', incarnation },
      shard: 0,
      isWanted: () => true,
      onAnswer: () => {},
      *merge ({ update }) {
        yield* ends.to.merging(update, null)
      }
    })
  return { time, ends, fetch }
}

function loseThird (request: number): void {
  if (request === 3) throw new TimeoutError('blocks', 1, { changed: 'no' })
}

test('of two replicas that are asked at once, one sends the shard (SPEC R28)', async t => {
  const { time, ends, fetch } = pair()
  t.deepEqual(await time.wait(Promise.all([fetch(1), fetch(3)])), ['fetched', 'waited'])
  t.is(ends.requests, RECORDS)
})

test('a replica that stalls does not keep the shard from another (SPEC R28)', async t => {
  const { time, fetch } = pair(request => request === 1 && new Promise(() => {}))
  t.is(await time.wait(Promise.race([fetch(1), fetch(3)])), 'fetched')
})

test('kept blocks outlast an attempt at another replica (SPEC R28)', async t => {
  const { time, ends, fetch } = pair(request => loseThird(request === 4 ? 3 : request))
  for (const incarnation of [1, 3]) await t.throwsAsync(time.wait(fetch(incarnation)))
  await time.wait(fetch(1))
  t.is(ends.requests, RECORDS + 2)
})

test('a transfer ends whose shard has come from elsewhere', async t => {
  const { time, ends, fetch } = pair((): unknown => ends.to.merge(ends.from.encode()))
  t.deepEqual([await time.wait(fetch()), ends.requests], ['waited', 1])
})

test('a kept record is not merged whose delete was dropped here (SPEC R28)', async t => {
  const { time, ends, fetch } = pair(request => {
    if (request !== 2) return
    const third = openShard(9)
    third.write(del('k0', 2))
    for (const shard of [ends.from, ends.to]) shard.merge(third.encode())
    ends.to.collect({ stable: ends.to.stateVector, before: 3, forcedBefore: 0 })
  })
  await time.wait(fetch())
  t.deepEqual([dump(ends.to), ends.to.digest], [dump(ends.from), ends.from.digest])
})

test('a shard that was dropped here meanwhile is fetched from its beginning', async t => {
  const { time, ends, fetch } = pair(request => {
    if (request === 2) ends.to = openShard(4)
  })
  const other = openShard(9)
  other.write(put('k0', 2, { i: -1 }))
  for (const shard of [ends.from, ends.to]) shard.merge(other.encode())
  t.is(await time.wait(fetch()), 'given up')
  await time.wait(fetch())
  t.deepEqual(dump(ends.to), dump(ends.from))
})

test('a shard arrives whose tombstones are dropped between any two answers (SPEC R28)', async t => {
  const { time, ends, fetch } = pair(n => {
    ends.from.write(del(`gone${n}`, 1))
    ends.from.collect({ stable: ends.from.stateVector, before: 2, forcedBefore: 0 })
  })
  t.is(await time.wait(fetch()), 'fetched')
  t.deepEqual(dump(ends.to), dump(ends.from))
})

test('a shard whose rest is too large is named, and nothing is merged (SPEC R28)', async t => {
  const { time, ends, fetch } = pair(n => {
    for (const key of 'abcd') ends.from.write(put(key, n, { text: 'x'.repeat(600) }))
  })
  await t.throwsAsync(time.wait(fetch()), {
    message: /^the transfer of shard 0 .* b accepted more .*more shards/
  })
  t.deepEqual(dump(ends.to), {})
})
