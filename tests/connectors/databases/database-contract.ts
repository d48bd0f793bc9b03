/** The contract of a CursorDatabase, as a DatabaseSink shows it. */
import { pipeline } from 'node:stream/promises'
import test, { type ExecutionContext } from 'ava'
import { DatabaseSink, type CursorDatabase } from '../../../connectors/index.js'
import { markOf, numbersBelow } from '../common/pipelines.js'

/** A connection to a database that has the table `effects (n integer)`. */
export interface TestedDatabase<Tx> {
  readonly database: CursorDatabase<Tx>
  readonly insert: (tx: Tx, n: number) => unknown
  readonly effects: () => Promise<number[]>
}

/** @param open gives a function that connects to one new database */
export function databaseContract<Tx> (
  kind: string,
  open: (t: ExecutionContext) => Promise<() => Promise<TestedDatabase<Tx>>>
): void {
  const sinkOf = ({ database, insert }: TestedDatabase<Tx>, name = 'p') =>
    new DatabaseSink<number, Tx>(database, {
      name,
      async write (items, tx) {
        for (const n of items) {
          if (n < 0) throw new Error('refused')
          await insert(tx, n)
        }
      }
    })

  test.serial(`${kind} has the effects and cursors of a mark, or neither (SPEC P7)`, async t => {
    const db = await (await open(t))()
    const [sink, commits] = [sinkOf(db), [] as string[]]
    const mark = (cursor: string) => markOf(() => commits.push(cursor), { 0: cursor })
    t.deepEqual(await sink.claim([0, 1]), [])
    await t.throwsAsync(pipeline([1, 2, mark('a'), 3, -1, mark('b')], sink), { message: 'refused' })
    t.deepEqual([await db.effects(), commits], [[1, 2], ['a']])
    t.deepEqual(await sinkOf(db).claim([0, 1]), ['a'])
    t.deepEqual(await sinkOf(db, 'another pipeline').claim([0, 1]), [])
  })

  test.serial(`${kind} takes nothing of a shard that another has claimed (SPEC P7)`, async t => {
    const connect = await open(t)
    const [first, second] = [await connect(), await connect()]
    const [earlier, later] = [sinkOf(first), sinkOf(second)]
    await Promise.all([earlier.claim([0, 1]), later.claim([2])])
    await later.claim([1])
    const items = [1, markOf(() => {}, { 0: 'a' }), 2, markOf(() => t.fail(), { 0: 'b', 1: 'b' })]
    await t.throwsAsync(pipeline(items, earlier), { code: 'TAKEN_OVER' })
    t.deepEqual([await second.effects(), await later.claim([0, 1])], [[1], ['a']])
  })

  test.serial(`${kind} stores the cursors of 30,000 shards with one mark (SPEC P7)`, async t => {
    const [sink, shards] = [sinkOf(await (await open(t))()), numbersBelow(30_000)]
    await sink.claim(shards)
    await pipeline([markOf(() => {}, Object.fromEntries(shards.map(it => [it, `c${it}`])))], sink)
    t.is(new Set(await sink.claim(shards)).size, shards.length)
  })

  test.serial(`${kind} is given nothing without a claim, or without a mark`, async t => {
    const db = await (await open(t))()
    await t.throwsAsync(pipeline([1], sinkOf(db)), { message: /restore\(sink.claim\)/ })
    const sink = sinkOf(db)
    await sink.claim([0])
    await t.throwsAsync(pipeline([1], sink), { message: /not followed by a mark/ })
  })
}
