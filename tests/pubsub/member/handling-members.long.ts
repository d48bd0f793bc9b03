/** Members that call a function for each change, while their shards move. All times are virtual. */
import test from 'ava'
import type { ConsumedBatch } from '../../../pubsub/consumer/options.js'
import type { HandleOptions, Handling } from '../../../pubsub/consumer/handle.js'
import { Members } from './members.js'

test('a key that is tried again when its shard moves is not lost (SPEC C25, C29)', async t => {
  const group = await Members.start(t)
  const keys = await group.write('k')
  const done = new Set<string>()
  const options = { group: 'g', attempts: 100, concurrency: 8 }
  const first = (await group.client('m1')).handle(options, () => Promise.reject(new Error('no')))
  await group.rest()
  const second = (await group.client('m2')).handle(options, ({ key }) => done.add(key))
  await group.rest(20_000)
  await group.close('m1')
  await group.rest()
  await group.time.wait(Promise.all([first.ended, second.drain()]))
  t.deepEqual([...done].sort(), keys)
})

test('a key that backs off while its shard is lost and gained is handled (SPEC C29)', async t => {
  const group = await Members.start(t)
  const keys = await group.write('k', 20)
  const done: string[] = []
  const options = { group: 'g', backoffMs: 15_000 }
  const handling = (await group.client('m1')).handle(options, ({ key }, { attempt }) => {
    if (attempt === 1) throw new Error('not now')
    done.push(key)
  })
  await group.rest()
  const other = await group.join('m2')
  other.work = () => new Promise(() => {})
  await group.untilShares(['m1', 'm2'], [8, 8])
  await group.close('m2')
  await group.rest(20_000)
  await group.time.wait(handling.drain())
  t.deepEqual(done.sort(), keys)
})

const ENDS: Record<string, Partial<HandleOptions>> = {
  'another member joins': {},
  'nothing new comes': { stopWhenIdleMs: 100 }
}

for (const [name, options] of Object.entries(ENDS)) {
  test(`a member keeps a shard while its calls run, though ${name} (SPEC C29)`, async t => {
    const group = await Members.start(t)
    const keys = await group.write('k', 20)
    const begun: string[] = []
    const handle = async (member: string, more = {}) =>
      (await group.client(member)).handle(
        { group: 'g', concurrency: 100, ...more },
        async ({ key }) => {
          begun.push(key)
          await group.sleep(2800)
        }
      )
    const first = await handle('m1', options)
    await group.time.until(() => begun.length === keys.length, 'all calls')
    const second = await handle('m2')
    await group.rest(10_000)
    await group.time.wait(Promise.all([first.drain(), second.drain()]))
    t.deepEqual(begun.sort(), keys)
  })
}

test('a member forgets no shard that it has lost meanwhile (SPEC C29)', async t => {
  const group = await Members.start(t)
  const cache = await group.client('m1')
  await group.write('k')
  await group.rest(100)
  for (const to of ['latest', 'earliest']) await group.time.wait(cache.resetGroup('g', to))
  let release = (): void => {}
  const held = new Promise<void>(resolve => release = resolve)
  const forgotten: number[] = []
  const onReset = (shards: readonly number[]) => forgotten.push(...shards)
  const options = {
    group: 'g',
    member: { handOverMs: 3000 },
    concurrency: 100,
    batchSize: 4,
    onReset
  }
  const handling = cache.handle(options, () => held)
  await group.rest()
  const other = await group.join('m2')
  await group.untilShares(['m2'], [8])
  await group.rest()
  const { length } = forgotten
  release()
  await group.rest()
  const [late, moved] = [forgotten.slice(length), other.keys.map(key => cache.shardOf(key))]
  t.true(late.length > 0)
  t.deepEqual(late.filter(shard => moved.includes(shard)), [])
  await group.time.wait(handling.drain())
})

test('a member that is replaced begins no more calls, and ends (SPEC C24, C29)', async t => {
  const group = await Members.start(t)
  await group.write('k')
  let calls = 0
  const member = { name: 'x' }
  const { ended } = (await group.client('x1')).handle({ group: 'g', member }, async () => {
    calls++
    await group.sleep(100)
  })
  const outcome = ended.catch((error: unknown) => error)
  await group.client('x2')
  await group.time.until(() => calls > 0, 'the first call')
  const before = calls
  await group.join('x2', { member })
  t.like(await group.time.wait(outcome), { code: 'NAME_TAKEN' })
  t.true(calls - before <= 4, `${calls - before} calls`)
})

test('a shard that comes back is read again, not from old batches (SPEC C29)', async t => {
  const group = await Members.start(t)
  const [keys, cache] = [await group.write('k', 40), await group.client('m1')]
  const copy = new Map<string, unknown>()
  const handle = (at: typeof cache, more: Partial<HandleOptions>, then = (): void => {}) =>
    at.handle({ group: 'g', ...more }, ({ key, fields }) => {
      copy.set(key, fields['n'])
      then()
    })
  const first: Handling = handle(
    cache,
    { member: { handOverMs: 3000 } },
    () => copy.size === 1 && first.pause()
  )
  await group.rest()
  await group.time.wait(cache.putMany(keys.map(key => [key, { n: 2 }])))
  const second = handle(await group.client('m2'), { member: { name: 'x', awayMs: 1000 } })
  await group.rest(6000)
  await group.time.wait(second.drain())
  await group.rest(3000)
  first.resume()
  await group.rest(5000)
  await group.time.wait(first.drain())
  t.deepEqual([copy.size, new Set(copy.values())], [40, new Set([2])])
})

for (const [whose, member] of [['another', true], ['the same', { name: 'x' }]] as const) {
  test(`a shard forgotten too late is read again under ${whose} name (SPEC C25)`, async t => {
    const group = await Members.start(t)
    const [keys, cache] = [await group.write('k'), await group.client('m1')]
    await group.rest(100)
    for (const to of ['latest', 'earliest']) await group.time.wait(cache.resetGroup('g', to))
    const copy = new Map<string, number>()
    const handle = (at: typeof cache, forgettingMs: number) =>
      at.handle({
        group: 'g',
        member,
        onReset: async shards => {
          await group.sleep(forgettingMs)
          for (const [key, shard] of copy) if (shards.includes(shard)) copy.delete(key)
        }
      }, ({ key, shard }) => copy.set(key, shard))
    const first = handle(cache, 6000)
    first.ended.catch(() => {}) // one that is replaced fails
    await group.rest(1000)
    const second = handle(await group.client('m2'), 1)
    await group.rest(40_000)
    t.deepEqual([...copy.keys()].sort(), keys)
    await group.time.wait(Promise.allSettled([first.drain(), second.drain()]))
  })
}

for (const when of ['before the next member commits', 'while it is cut off']) {
  test(`a shard that a member forgets ${when} is read again (SPEC C25)`, async t => {
    const group = await Members.start(t)
    const [keys, cache] = [await group.write('k'), await group.client('m1')]
    await group.rest(100)
    for (const to of ['latest', 'earliest']) await group.time.wait(cache.resetGroup('g', to))
    const [copy, isCut] = [new Map<string, number>(), when.includes('cut')]
    const forget = (shards: readonly number[]): void => {
      for (const [key, shard] of copy) if (shards.includes(shard)) copy.delete(key)
    }
    const late = cache.consume({ group: 'g' })
    const batch = (await group.time.wait(late.next())).value as ConsumedBatch
    group.network.disconnect('m1')
    const next = await group.join('m2')
    next.work = async ({ resets, changes }) => {
      forget(resets)
      for (const { key, shard } of changes) copy.set(key, shard)
      if (!isCut) await group.sleep(2000)
    }
    await group.time.until(() => copy.size > 0, 'the next member')
    if (isCut) await group.rest(5000)
    else group.network.reconnect('m1')
    forget(batch.resets)
    await group.time.wait(batch.commit({ timeoutMs: 3000 }).catch(() => {}))
    group.network.reconnect('m1')
    await group.rest(1000)
    await group.time.wait(late.return())
    await group.rest(40_000)
    t.deepEqual([...copy.keys()].sort(), keys)
  })
}

test('a record that a late delete of a gone key has hit is read again (SPEC C35)', async t => {
  const group = await Members.start(t)
  const cache = await group.client('m1')
  await group.write('k')
  await group.rest(100)
  for (const to of ['latest', 'earliest']) await group.time.wait(cache.resetGroup('g', to))
  const gone = Array.from({ length: 100 }, (_, i) => `gone${i}`)
  const copy = new Set(gone)
  const handle = (at: typeof cache, lateMs: number) =>
    at.handle({ group: 'g', concurrency: 100, knownKeys: () => gone }, async it => {
      if (it.version === 0) await group.sleep(lateMs)
      copy[it.deleted ? 'delete' : 'add'](it.key)
    })
  const first = handle(cache, 12_000)
  await group.rest()
  const second = handle(await group.client('m2'), 1)
  await group.rest(6000)
  await group.write('gone', 100)
  await group.rest(60_000)
  t.deepEqual(gone.filter(key => !copy.has(key)), [])
  await group.time.wait(Promise.all([first.drain(), second.drain()]))
})
