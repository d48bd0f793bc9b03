/** A member reads on while shards leave it behind slow work. All times are virtual. */
import test, { type ExecutionContext } from 'ava'
import { Mark, Source } from '../../../connectors/index.js'
import type { Change } from '../../../engine/changes.js'
import type { Cache } from '../../../node/cache/cache.js'
import { CACHE } from '../../support/cluster.js'
import { Members } from './members.js'

/** With the heartbeat that reports the move, it stays below the failure timeout. */
const SLOW_MS = 2000

type Begin = (group: Members, cache: Cache, take: (change: Change) => void) => () => unknown

const MEMBERS: Record<string, Begin> = {
  'running calls': (group, cache, take) => {
    const handling = cache.handle({ group: 'g', concurrency: 100 }, change => {
      take(change)
      return change.key.startsWith('slow') ? group.sleep(SLOW_MS) : undefined
    })
    return () => handling.drain()
  },
  'the commit of a mark': (group, cache, take) => {
    const source = new Source(cache, { group: 'g', markEveryMs: 60_000 })
    source.on('error', () => {}) // a test that fails closes its client first
    source.on('data', (item: Change | Mark) => {
      if (item instanceof Mark) void group.sleep(SLOW_MS).then(() => item.commit())
      else take(item)
    })
    return () => source.destroy()
  }
}

/** Others join behind the slow work of the first member, and ten keys are written each 100 ms. */
async function handOver (t: ExecutionContext, begin: Begin, joins: readonly number[]) {
  const group = await Members.start(t)
  const [writtenMs, taken] = [new Map<string, number>(), [] as Array<[Change, number]>]
  const written = await group.write('slow', 20)
  const end = begin(group, await group.client('m1'), it => taken.push([it, group.time.nowMs]))
  await group.time.until(() => taken.length === written.length, 'the slow keys')
  for (let round = 0; round < 80; round++) {
    if (joins.includes(round)) await group.join(`late${round}`)
    for (const key of await group.write(`${round}-`, 10)) writtenMs.set(key, group.time.nowMs)
    await group.rest(100)
  }
  await group.rest(10_000)
  const last = await group.write('last')
  await group.rest()
  await group.time.wait(Promise.resolve(end()))
  const kept = new Set(taken.filter(([{ key }]) => last.includes(key)).map(([it]) => it.shard))
  const waitsMs = taken.filter(([{ key, shard }]) => kept.has(shard) && writtenMs.has(key))
    .map(([{ key }, atMs]) => atMs - (writtenMs.get(key) as number))
  return {
    kept: kept.size,
    longestWaitMs: Math.max(...waitsMs),
    written: [...written, ...writtenMs.keys(), ...last].sort(),
    delivered: [...group.delivered, ...taken.map(([{ key }]) => key)].sort()
  }
}

for (const [work, begin] of Object.entries(MEMBERS)) {
  for (const [joins, shards] of [[[0], 8], [[0, 1, 15], 4]] as const) {
    const title = `shards that stay do not pause while others wait for ${work}`
    test(`${title}, where ${joins.length} join (SPEC C24, C29, P2)`, async t => {
      const { kept, longestWaitMs, written, delivered } = await handOver(t, begin, joins)
      t.is(kept, shards)
      t.true(longestWaitMs < 100, `${longestWaitMs} ms`)
      t.deepEqual(delivered, written)
    })
  }
}

test('a shard leaves once its work has ended, in the middle of later work (SPEC C24)', async t => {
  const group = await Members.start(t)
  await group.write('k', 400)
  const options = { group: 'g', batchSize: 20 }
  const first = (await group.client('m1')).handle(options, () => group.sleep(100))
  await group.rest(1500)
  const other = await group.join('m2')
  const fromMs = group.time.nowMs
  await group.time.until(() => other.keys.length > 0, 'a change at the new member')
  t.true(group.time.nowMs - fromMs < 1500, `${group.time.nowMs - fromMs} ms`)
  await group.time.wait(first.drain())
})

test('a Source that loses shards while it loads says that it is caught up (SPEC C17)', async t => {
  for (const joinMs of [900, 1200, 1500, 1800, 2100]) {
    const group = await Members.start(t)
    await group.write('k')
    const source = new Source(await group.client('m1'), { group: 'g', batchSize: 10 })
    let isCaughtUp = false
    const reading = (async () => {
      for await (const item of source) {
        await group.sleep(item instanceof Mark ? 300 : 10)
        if (item instanceof Mark && await item.commit()) isCaughtUp = item.isCaughtUp
      }
    })()
    await group.rest(joinMs)
    await group.join('m2')
    await group.rest(10_000)
    t.true(isCaughtUp, `with a join after ${joinMs} ms`)
    t.deepEqual(group.eventsOf('commit-fenced'), [])
    source.stop()
    await group.time.wait(reading)
  }
})

test('the resets of empty shards are reported where all others leave (SPEC C11)', async t => {
  const timing = { collectIntervalMs: 500, tombstoneMinAgeMs: 0, tombstoneMaxAgeMs: 1500 }
  // The hand-over has to come before the last poll, which has to be of shards that leave.
  for (const [seed, joinMs] of [[5, 2150], [6, 2280], [7, 2410]] as const) {
    const faults = { delayMs: [60, 100] as const }
    const group = await Members.start(t, { seed, shards: 1024, groups: 2, faults, timing })
    const [first, second] = [await group.client('A'), await group.client('B')]
    const writer = group.clients.get('w')?.cache(CACHE) as Cache
    const keys = Array.from({ length: 200 }, (_, i) => `k${i}`)
    await group.time.wait(Promise.all(keys.map(key => writer.put(key, { v: 1 }))))
    const copy = new Map<string, number>()
    const onReset = (shards: readonly number[]): void => {
      for (const [key, shard] of copy) if (shards.includes(shard)) copy.delete(key)
    }
    const handle = (at: Cache, more = {}) =>
      at.handle({ group: 'g', onReset, ...more }, it => copy.set(it.key, it.shard))
    await group.time.wait(handle(first, { stopWhenIdleMs: 500 }).ended)
    t.is(copy.size, keys.length)
    await group.time.wait(Promise.all(keys.map(key => writer.delete(key))))
    await group.rest(8000)
    const handlings = [handle(first)]
    await group.rest(joinMs)
    handlings.push(handle(second))
    await group.rest(10_000)
    t.is(copy.size, 0, `with a join after ${joinMs} ms`)
    await group.time.wait(Promise.all(handlings.map(handling => handling.drain())))
  }
})
