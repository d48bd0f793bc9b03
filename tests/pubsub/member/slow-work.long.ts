/** Members whose work is slow or late leave no old value in their target. Virtual time. */
import test, { type ExecutionContext } from 'ava'
import type { Change } from '../../../engine/changes.js'
import type { ConsumeOptions } from '../../../pubsub/consumer/options.js'
import { Members } from './members.js'

async function open (t: ExecutionContext) {
  // With one placement group, the first batch has changes of all shards.
  const group = await Members.start(t, { shards: 4, groups: 1 })
  const [old, keys] = [await group.write('old', 20), await group.write('k', 20)]
  const [first, second] = [await group.client('m1'), await group.client('m2')]
  await group.time.wait(first.resetGroup('g', 'latest'))
  await group.rest(10)
  const target = new Map<string, unknown>()
  const store = ({ key, fields }: Change): unknown => target.set(key, fields['n'])
  const put = (n: number) => group.time.wait(second.putMany(keys.map(key => [key, { n }])))
  const { promise: released, resolve: release } = Promise.withResolvers<undefined>()
  const seen = { signals: [] as AbortSignal[], commits: [] as unknown[] }
  type Options = Pick<ConsumeOptions, 'member' | 'signal'>
  /** Both hold the first value back until `release`. */
  const slow = {
    handle: (options: Options) =>
      first.handle({ group: 'g', concurrency: 100, ...options }, async (change, { signal }) => {
        if (change.fields['n'] === 2) {
          seen.signals.push(signal)
          await released
        }
        store(change)
      }).ended,
    consume: async (options: Options) => {
      for await (const batch of first.consume({ group: 'g', ...options })) {
        seen.signals.push(batch.signal)
        await released
        batch.changes.forEach(store)
        await batch.commit().catch((error: unknown) => seen.commits.push(error))
      }
    }
  }
  /** The second member joins during the slow work, and a newer value is written. */
  const overtake = async (): Promise<void> => {
    await put(2)
    await group.rest()
    void second.handle({ group: 'g' }, store).ended
    await put(3)
  }
  const finish = async (): Promise<void> => {
    release(undefined)
    await group.rest(10_000)
    t.deepEqual(Object.fromEntries(target), Object.fromEntries(keys.map(key => [key, 3])))
    t.false(old.some(key => target.has(key)), 'the group goes back no further than the late work')
  }
  const aborted = (): number => seen.signals.filter(signal => signal.aborted).length
  return { group, target, seen, slow, put, overtake, finish, aborted }
}

for (const name of ['handle', 'consume'] as const) {
  test(`a live member keeps its shards through slow work of ${name} (SPEC C24)`, async t => {
    const { group, seen, slow, overtake, finish, aborted } = await open(t)
    void slow[name]({})
    await overtake()
    await group.rest(20_000)
    await finish()
    t.deepEqual([aborted(), seen.commits], [0, []])
  })

  test(`work of ${name} is aborted at the deadline, and delivered again (SPEC C37)`, async t => {
    const { group, target, seen, slow, overtake, finish, aborted } = await open(t)
    void slow[name]({ member: { handOverMs: 5000 } })
    await overtake()
    await group.rest(4000)
    t.deepEqual([aborted(), target.size], [0, 0])
    await group.rest(3000)
    t.true(aborted() > 0 && target.size > 0)
    await finish()
    if (name === 'consume') t.like(seen.commits, [{ code: 'SHARD_LOST', retryable: false }])
  })

  test(`work of ${name} that ends after a partition is delivered again (SPEC C37)`, async t => {
    const { group, target, seen, slow, overtake, finish, aborted } = await open(t)
    void slow[name]({})
    await overtake()
    for (const node of group.nodes.keys()) group.network.partition('m1', node)
    await group.rest(6000)
    t.is(target.size, 20)
    group.network.heal()
    await group.rest(4000)
    t.true(aborted() > 0)
    await finish()
    t.deepEqual(seen.commits, [], 'a partition does not end the program')
  })

  test(`work of ${name} that outlasts its client is delivered again (SPEC C37)`, async t => {
    const { group, target, slow, overtake, finish, aborted } = await open(t)
    void slow[name]({})
    await overtake()
    await group.time.wait(group.clients.get('m1')!.close())
    await group.rest(8000)
    t.true(aborted() > 0 && target.size === 20)
    await finish()
  })
}

test('a commit without a timeout waits until a node is reachable again', async t => {
  const { group, target, seen, slow, put, finish } = await open(t)
  void slow.consume({})
  await put(2)
  await group.rest()
  for (const node of group.nodes.keys()) group.network.partition('m1', node)
  await put(3)
  const finished = finish()
  group.time.ports('test').timers.after(5000, () => group.network.heal())
  await finished
  t.deepEqual([seen.commits, target.size], [[], 20])
})

test('a member that is told to stop keeps its shards until its batch ends (SPEC C24)', async t => {
  const { group, target, seen, slow, overtake, finish } = await open(t)
  const stopping = new AbortController()
  void slow.consume({ signal: stopping.signal })
  await overtake()
  stopping.abort()
  await group.rest(10_000)
  t.is(target.size, 0)
  await finish()
  t.deepEqual(seen.commits, [])
})
