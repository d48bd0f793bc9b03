/** The history of writers on disk: what is read back judges as what was written down. */
import { appendFile, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { History } from '../../../verification/chaos/load-workloads.js'
import { Model } from '../../../verification/sim/oracle-registers.js'

const PLACE = 'crew0-0/c'
const call = { place: PLACE, concern: 'majority', needed: 2, submittedMs: 1 } as const

test('a chapter that is read back finds a record that was lost, and one that is stale', async t => {
  const folder = await mkdtemp(join(tmpdir(), 'millpond-history-'))
  t.teardown(() => rm(folder, { recursive: true, force: true }))
  const model = new Model()
  const older = model.submit({ ...call, key: 'crew0-0.c.r.1', fields: ['a'], order: 1 })
  const newer = model.submit({ ...call, key: 'crew0-0.c.r.1', fields: ['a'], order: 2 }, 500)
  const added = model.fields.submit<'counter'>({
    ...call,
    key: 'crew0-0.c.t.counter.1',
    body: { field: 'n', by: 3 }
  })
  for (const op of [older, newer, added]) Object.assign(op, { outcome: 'acked', ackedMs: 2 })

  const history = new History(join(folder, 'crew0'))
  await history.write(new Model())
  await history.write(model)
  t.is(history.chapters, 2)
  const read = await history.read(1)
  t.deepEqual(read.keys(PLACE), model.keys(PLACE))
  const judge = (key: string, fields: Record<string, string | number> | undefined) =>
    read.check(PLACE, key, fields, true)
  t.is(judge(older.key, { a: newer.value }), null)
  t.regex(judge(older.key, { a: older.value }) ?? '', /stale/)
  t.regex(judge(older.key, undefined) ?? '', /missing/)
  t.is(judge(added.key, { n: 3 }), null)
  t.regex(judge(added.key, { n: 6 }) ?? '', /must be 3/)
})

test('the calls of a killed writer are judged by the next one (SPEC K6)', async t => {
  const folder = await mkdtemp(join(tmpdir(), 'millpond-history-'))
  t.teardown(() => rm(folder, { recursive: true, force: true }))
  const model = new Model()
  const writeDown = new History(folder).follow()
  const acked = model.submit({ ...call, key: 'crew0-0.c.u.1', fields: ['a'], order: 0 })
  const open = model.submit({ ...call, key: 'crew0-0.c.u.2', fields: ['a'], order: 0 })
  const body = { field: 'n', by: 3 }
  const added = model.fields.submit<'counter'>({ ...call, key: 'crew0-0.c.t.counter.1', body })
  writeDown(model)
  for (const op of [acked, added]) Object.assign(op, { outcome: 'acked', ackedMs: 2 })
  writeDown(model)
  await appendFile(join(folder, 'chapter-0.ndjson'), '{"op":{"id":1,"outc')

  const next = new History(folder)
  t.is(next.chapters, 1)
  const read = await next.read(0)
  t.regex(read.check(PLACE, acked.key, undefined, true) ?? '', /missing/)
  t.is(read.check(PLACE, open.key, undefined, true), null)
  t.is(read.check(PLACE, open.key, { a: open.value }, true), null)
  t.regex(read.check(PLACE, added.key, { n: 6 }, true) ?? '', /must be 3/)
})
