/** A new process starts while the old one of its group is at work. Virtual time. */
import test, { type ExecutionContext } from 'ava'
import type { ConsumeOptions } from '../../../pubsub/consumer/options.js'
import { Members } from './members.js'

/** The old process is slow with the first value, and a second value is written meanwhile. */
async function deploy (t: ExecutionContext, options: Partial<ConsumeOptions>, slowMs: number) {
  const group = await Members.start(t, { shards: 4, groups: 1 })
  const keys = await group.write('k', 20)
  const target = new Map<string, unknown>()
  const run = async (name: string, workMs: number) => {
    const member = await group.join(name, options)
    member.work = async ({ changes }) => {
      await group.sleep(workMs)
      for (const { key, fields } of changes) target.set(key, fields['n'])
    }
    return member
  }
  const old = await run('old', slowMs)
  await group.time.until(() => group.shardsOf('old') === 4, 'the shards of the old process')
  await group.rest(100)
  await run('new', 0)
  await group.time.wait(group.cache('a').putMany(keys.map(key => [key, { n: 2 }])))
  const assertNeverOld = async (): Promise<void> => {
    for (let ms = 0, highest = 0; ms < slowMs + 10_000; ms += 100) {
      await group.rest(100)
      const current = [...target.values()].filter(n => n === 2).length
      if (current < highest) return void t.fail('an old value has replaced a new one')
      highest = current
    }
    t.deepEqual([...target.values()], keys.map(() => 2))
  }
  return { group, old, assertNeverOld }
}

test('a rolling deploy needs no option (SPEC C24)', async t => {
  const { old, assertNeverOld } = await deploy(t, {}, 8000)
  old.stop()
  await assertNeverOld()
})

test('a consumer with cursors of its start takes all shards, behind the old one', async t => {
  const { group, assertNeverOld } = await deploy(t, { from: [] }, 8000)
  await assertNeverOld()
  t.deepEqual([group.shardsOf('old'), group.shardsOf('new')], [0, 4])
  await group.close('new')
  const keys = await group.write('later', 20)
  await group.rest(20_000)
  const read = group.running.get('old')?.keys ?? []
  t.deepEqual(read.filter(key => key.startsWith('later')).sort(), keys, 'the old one stood by')
})

test('a later process of a static name waits for the batch of the earlier (SPEC C24)', async t => {
  const { group, old, assertNeverOld } = await deploy(t, { member: { name: 'pod' } }, 8000)
  await assertNeverOld()
  t.like(await group.time.wait(old.ended), { code: 'NAME_TAKEN' })
})

test('work that a close interrupts has a failure timeout to end (SPEC C24)', async t => {
  const { group, assertNeverOld } = await deploy(t, {}, 2500)
  await group.close('old')
  await assertNeverOld()
})

test('a job does not end as idle beside a member that was killed (SPEC C24)', async t => {
  const group = await Members.start(t, { shards: 1, groups: 1 })
  await group.join('old')
  await group.untilShares(['old'], [1])
  group.kill('old')
  const keys = await group.write('k', 5)
  const job = await group.join('job', { stopWhenIdleMs: 100 })
  await group.time.wait(job.ended)
  t.deepEqual(job.keys.sort(), keys)
})

test('`member: false` is refused, and names the alternatives', async t => {
  const group = await Members.start(t)
  t.throws(() => group.cache('a').consume({ group: 'g', member: false }), {
    code: 'CONFIG_INVALID',
    message: /its own group name, or use watch/
  })
})
