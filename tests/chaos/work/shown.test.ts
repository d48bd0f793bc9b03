/** The file of what a consumer group was shown, and the copy of the cache that follows from it. */
import { appendFile, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import type { Fields } from '../../../engine/base/values.js'
import { line, lineOf, DeliveryLog,
  stateOf } from '../../../verification/chaos/oracle-deliveries.js'

async function fileOf (t: ExecutionContext, lines: readonly string[]): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'millpond-shown-'))
  t.teardown(() => rm(folder, { recursive: true, force: true }))
  const file = join(folder, 'group.txt')
  await writeFile(file, lines.join(''))
  return file
}

const show = (key: string, version: number, fields: Fields = {}, shard = 1): string =>
  lineOf({ key, shard, version, fields, deleted: Object.keys(fields).length === 0 })

const states = (records: Readonly<Record<string, Fields>>): Map<string, string> =>
  new Map(Object.entries(records).map(([key, fields]) => [key, stateOf(fields)]))

test('a record that the group was last shown in another state is wrong', async t => {
  const file = await fileOf(t, [show('a b', 1, { n: 1, m: 2 }), show('b', 1, { n: 1 }),
    show('b', 2)])
  const shown = new DeliveryLog(file)
  await shown.read()
  const now = states({ 'a b': { m: 2, n: 1 }, b: { n: 2 }, c: { n: 1 } })
  t.deepEqual(shown.wrong(now), ['b', 'c'])
  const later = show('b', 3, { n: 2 })
  await appendFile(file, later.slice(0, -2))
  await shown.read()
  t.deepEqual(shown.wrong(now), ['b', 'c'], 'a line is on its way')
  await appendFile(file, `${later.slice(-2)}${show('c', 4, { n: 1 })}`)
  await shown.read()
  t.deepEqual(shown.wrong(now), [])
  t.deepEqual(shown.wrong(states({ 'a b': { m: 2, n: 1 }, c: { n: 1 } })), ['b (deleted)'])
  t.is(shown.size, 3)
})

test('a line within which a consumer was killed is none', async t => {
  const file = await fileOf(t, [show('record 12', 1, { n: 1 }).slice(0, -4),
    `\n${line('begin a')}`])
  const shown = new DeliveryLog(file)
  await shown.read()
  t.deepEqual(shown.wrong(new Map()), [])
})

test('a copy of a shard starts over with a reset', async t => {
  const file = await fileOf(t, [show('a', 1, { n: 1 }, 1), show('b', 1, { n: 1 }, 2),
    line('reset 1')])
  const shown = new DeliveryLog(file)
  await shown.read()
  t.deepEqual(shown.wrong(states({ b: { n: 1 } })), [])
})

test('a change that no commit covers has to be shown again to the next consumer', async t => {
  const file = await fileOf(t, [show('a', 1, { n: 1 }), line('commit'), show('a', 2, { n: 2 }),
    show('b', 3, { n: 2 })])
  const shown = new DeliveryLog(file)
  await shown.read()
  const now = states({ a: { n: 2 }, b: { n: 2 } })
  t.deepEqual(shown.wrong(now), [], 'its consumer goes on')
  await appendFile(file, line('begin b'))
  await shown.read()
  t.deepEqual(shown.wrong(now), ['a', 'b'])
  t.deepEqual(shown.wrong(states({ a: { n: 1 } })), [], 'the writes may have been lost since')
  await appendFile(file, show('a', 2, { n: 2 }) + show('b', 3, { n: 2 }))
  await shown.read()
  t.deepEqual(shown.wrong(now), [])
})

test('where a consumer was killed in its commit, the group may have committed or not', async t => {
  const file = await fileOf(t, [show('a', 1, { n: 1 }), line('commit'), show('a', 2, { n: 2 }),
    show('b', 3, { n: 2 }), line('committing'), line('begin b')])
  const shown = new DeliveryLog(file)
  await shown.read()
  for (const n of [1, 2]) t.deepEqual(shown.wrong(states({ a: { n } })), [])
  t.deepEqual(shown.wrong(states({ a: { n: 2 }, b: { n: 2 } })), [])
  t.deepEqual(shown.wrong(states({ a: { n: 3 } })), ['a'])
})

test('a shard that started over is as before where no commit covers that', async t => {
  const begun = [show('a', 1, { n: 1 }), show('b', 1, { n: 1 }), line('commit'), line('reset 1'),
    show('a', 2, { n: 2 })]
  const after = async (...then: readonly string[]): Promise<(records: object) => string[]> => {
    const shown = new DeliveryLog(await fileOf(t, [...begun, ...then]))
    await shown.read()
    return records => shown.wrong(states(records as Record<string, Fields>))
  }
  t.deepEqual((await after(line('begin b')))({ a: { n: 1 }, b: { n: 1 } }), [])
  t.deepEqual((await after(line('begin b')))({ a: { n: 2 } }), ['a', 'b (deleted)'])
  const unsure = await after(line('committing'), line('begin b'))
  t.deepEqual(unsure({ a: { n: 2 }, b: { n: 1 } }), [])
  t.deepEqual(unsure({ a: { n: 2 } }), [])
  t.deepEqual(unsure({ a: { n: 2 }, b: { n: 2 } }), ['b'])
})

test('an older version than was committed is a mistake, unless the shard started over', async t => {
  const committed = [line('begin a'), show('a', 5, { n: 1 }), line('commit'),
    show('a', 7, { n: 2 })]
  const problems = async (...then: readonly string[]): Promise<number> => {
    const shown = new DeliveryLog(await fileOf(t, [...committed, ...then]))
    await shown.read()
    return shown.problems.length
  }
  t.is(await problems(line('begin a'), show('a', 5, { n: 1 })), 0, 'version 7 was not committed')
  t.is(await problems(line('begin a'), show('a', 4, { n: 0 })), 1)
  t.is(await problems(line('begin a'), line('reset 1'), show('a', 4, { n: 0 })), 0)
  t.is(
    await problems(line('reset 1'), line('commit'), show('a', 4, { n: 0 })),
    0,
    'a commit behind a reset covers nothing that was shown before it'
  )
})

test('a group that commits one record again and again has cursors that go back', async t => {
  const problems = async (incarnations: number, ...then: readonly string[]): Promise<string[]> => {
    const incarnation = [line('begin a'), show('crew0-0.c.u.1', 5, { n: 1 }), ...then]
    const shown = new DeliveryLog(
      await fileOf(t, Array.from({ length: incarnations }, () => incarnation).flat())
    )
    await shown.read()
    return shown.problems
  }
  t.deepEqual(await problems(2, line('commit')), [])
  t.deepEqual(await problems(20), [], 'nothing was committed')
  t.regex((await problems(20, line('commit'))).join(), /7 times.*cursors go back(?:\n.*){7}$/)
})

test('a mistake is told with the lines that show it, whatever came after them', async t => {
  const later = Array.from({ length: 20 }, (_, i) => show('a', 6 + i, { n: i }))
  const file = await fileOf(t, [show('a', 3, { n: 1 }), show('a', 5, { n: 2 }), line('commit')])
  const shown = new DeliveryLog(file)
  await shown.read()
  await appendFile(file, ['\n', line('begin b'), show('a', 4, { n: 0 }), ...later].join(''))
  await shown.read()
  t.deepEqual(shown.problems.join().split('\n    '), [
    'a in version 4, after 5 was committed',
    'line 2: shown in version 5; line 3: committed',
    'line 6: shown in version 4'
  ])
  t.is(shown.withLastDelivery('a (deleted)'), 'a (deleted)\n    line 26: shown in version 25')
})
