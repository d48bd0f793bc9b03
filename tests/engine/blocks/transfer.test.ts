/** Diffs that travel in blocks while their sender merges, collects and retires. */
import assert from 'node:assert/strict'
import test from 'ava'
import * as fc from 'fast-check'
import { asOneUpdate, IncomingDiff, leastDiffBytes,
  sendBlocks } from '../../../engine/blocks/transfer.js'
import { canPatch } from '../../../engine/tombstones/horizon.js'
import { limits } from '../../../engine/limits.js'
import type { Shard } from '../../../engine/shard.js'
import { assertProperty } from '../../support/properties.js'
import { histories, play } from '../histories.js'
import { del, dump, openShard, put } from '../shards.js'

const FILE = 'tests/engine/blocks/transfer.test.ts'
/** Each answer of a pass has one entry. */
const TINY = { ...limits, maxBlockBytes: 1, maxDiffReplyBytes: 1 }

/** @param between is called after each answer but the last */
function transfer (from: Shard, to: Shard, between: (answer: number) => unknown = () => {}) {
  const incoming = new IncomingDiff(to.known, TINY)
  for (let answer = 0;; between(answer++)) {
    const sent = sendBlocks(from, incoming, TINY)
    const { sender, blocks, isLast } = sent
    const setback = incoming.checkReply(sent)
    if (setback !== null) return setback
    for (const block of blocks) incoming.keep(block)
    if (!isLast) continue
    const runs = incoming.runs(sender.known)
    if (!canPatch(from.horizon, to.known)) return to.reset(runs, from.horizon).outcome
    const stored = openShard(3)
    for (const update of [to.encode(), asOneUpdate(runs, TINY)]) stored.merge(update as Uint8Array)
    const { outcome } = to.merge(runs)
    assert.deepEqual(stored.encode(), to.encode(), 'a restart finds the same')
    return outcome
  }
}

function tidy (shard: Shard): void {
  const stable = new Map(shard.stateVector)
  shard.collect({ stable, before: Number.MAX_SAFE_INTEGER, forcedBefore: 0 })
  shard.retire(stable, new Set([shard.incarnation]))
}

function shardWith (incarnation: number, keys: string) {
  const shard = openShard(incarnation)
  for (const key of keys) shard.write(put(key, 1, { n: 1 }))
  return shard
}

const races = fc.record({
  steps: histories,
  shared: fc.nat(6),
  before: fc.nat(12),
  between: fc.array(fc.nat(2), { maxLength: 20 })
})

test('the blocks merge to the sender as it is at its last answer (SPEC R28)', async t => {
  const property = fc.property(races, ({ steps, shared, before, between }) => {
    const left = [...play(steps, false).deltas]
    const [from, to] = [openShard(1), openShard(2)]
    const merge = (count = 0): unknown => left.splice(0, count).map(delta => from.merge(delta))
    merge(shared)
    to.merge(from.encode())
    merge(before)
    assert.ok(leastDiffBytes(from, to.known, Infinity) <= from.encode(to.known).length)
    transfer(from, to, answer => merge(between[answer]))
    assert.deepEqual(to.encode(), from.encode())
  })
  await assertProperty(t, FILE, property, 400)
})

for (const isReset of [false, true]) {
  const kind = isReset ? 'a reset' : 'a diff'
  test(`${kind} starts over where the delete of a sent record was dropped (SPEC R28)`, t => {
    const [from, to] = [shardWith(1, 'abc'), openShard(2)]
    if (isReset) from.write(del('old', 1))
    tidy(from)
    t.regex(transfer(from, to, () => from.write(del('a', 2)) && tidy(from)), /purged tombstones/)
    t.is(transfer(from, to), 'merged')
    t.deepEqual(Object.keys(dump(to)), ['b', 'c'])
  })
}

test('a reset goes on beside old deletes that are dropped, and incarnations that retire', t => {
  const [gone, from, to] = [shardWith(9, 'abc'), shardWith(1, 'z'), openShard(2)]
  for (const shard of [from, to]) shard.merge(gone.encode())
  from.write(del('old', 1))
  tidy(from)
  from.write(del('c', 2))
  const outcome = transfer(from, to, answer => {
    if (answer > 0) return
    for (const key of 'ab') from.write(put(key, 3, { n: 3 }))
    tidy(from)
  })
  t.is(outcome, 'merged')
  t.false(from.stateVector.has(9))
  t.deepEqual([dump(to), to.digest], [dump(from), from.digest])
})

test('writers that are faster than the transfer cost it one more answer (SPEC R28)', t => {
  const [from, to] = [shardWith(1, 'abc'), openShard(2)]
  transfer(from, to, answer => {
    t.true(answer < 3)
    for (const key of 'xyz') from.write(put(`${key}${answer}`, 2, { answer }))
  })
  t.deepEqual(to.encode(), from.encode())
})

test('blocks of another replica, and a block that comes twice, are not kept', t => {
  const incoming = new IncomingDiff(new Map(), TINY)
  const { blocks, ...sent } = sendBlocks(shardWith(1, 'ab'), incoming, TINY)
  t.is(incoming.checkReply(sent), null)
  t.is(
    incoming.checkReply(sendBlocks(shardWith(2, 'ab'), incoming, TINY)),
    'cannot continue a transfer from another node'
  )
  incoming.keep(blocks[0] as Uint8Array)
  t.throws(() => incoming.keep(blocks[0] as Uint8Array), {
    message: /continues at the wrong position: 0/
  })
})

test('another sender continues a reset only with the same compacted tombstones (SPEC R31)', t => {
  const [from, other] = [shardWith(1, 'abc'), openShard(2)]
  from.write(del('c', 2))
  other.merge(from.encode())
  tidy(from)
  const setbacks = [false, true].map(isTidy => {
    if (isTidy) tidy(other)
    const incoming = new IncomingDiff(new Map(), TINY)
    incoming.checkReply(sendBlocks(from, incoming, TINY))
    return incoming.checkReply(sendBlocks(other, incoming, TINY))
  })
  t.deepEqual(setbacks, ['cannot continue a transfer from another node', null])
})

test('a sender that never ends its pass meets the bound of a transfer (SPEC R28)', t => {
  const from = shardWith(1, 'abcdefgh')
  const incoming = new IncomingDiff(new Map(), { ...TINY, maxTransferBytes: 1000 })
  const keepNext = (): void =>
    incoming.keep(sendBlocks(from, incoming, TINY).blocks[0] as Uint8Array)
  for (let kept = 0; kept < 3; kept++) keepNext()
  t.throws(keepNext, { code: 'LIMIT_EXCEEDED', message: /Use more shards/ })
})

test('the size of a diff is estimated from all of it (SPEC R31)', t => {
  const shard = openShard(1)
  for (let i = 0; i < 2000; i++) {
    shard.write(put(`k${i}`, 1, { text: 'x'.repeat(i < 1900 ? 1 : 1e4) }))
  }
  t.true(Math.abs(leastDiffBytes(shard, new Map(), 1000) / shard.encode().length - 1) < 0.2)
})

test('a full resync does not go on at a replica that has purged less (SPEC E28)', t => {
  const [first, second] = [openShard(1), openShard(2)]
  // The earlier dot has the later time, so both replicas get the same GC horizon.
  for (const write of [del('x', 200), del('y', 100), ...['p', 'q'].map(k => put(k, 300, { k }))]) {
    first.write(write)
    first.flush()
  }
  second.merge(first.encode())
  const stable = new Map(first.stateVector)
  first.collect({ stable, before: 250, forcedBefore: 0 })
  second.collect({ stable, before: 150, forcedBefore: 0 })
  const incoming = new IncomingDiff(openShard(3).known, TINY)
  const sent = sendBlocks(first, incoming, TINY)
  t.is(incoming.checkReply(sent), null)
  for (const block of sent.blocks) incoming.keep(block)
  t.regex(incoming.checkReply(sendBlocks(second, incoming, TINY)) ?? '', /another node/)
})
