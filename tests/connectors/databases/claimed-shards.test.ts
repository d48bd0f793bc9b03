import test from 'ava'
import Database from 'better-sqlite3'
import { ClaimedShards } from '../../../connectors/databases/database-sink.js'
import { sqliteDatabase } from '../../../connectors/databases/cursor-database.js'
import { Topology } from '../../../engine/topology/topology.js'
import { textOfCursors } from '../../../pubsub/cursors.js'

const topology = new Topology({ shards: 4, groups: 1, history: 's' })
const TEXT = textOfCursors({ cache: 'c', topology }, [])
/** The children of shard 0 are 2 and 3, those of shard 1 are 4 and 5. */
const CHILDREN = new Map([2, 3, 4, 5].map(shard => [shard, TEXT]))

function sinks () {
  const database = sqliteDatabase(new Database(':memory:'))
  const of = (owner: string) => new ClaimedShards(database, { name: 'n', owner })
  const store = async (owner: string): Promise<number[]> => {
    const found: number[] = []
    await database.store(
      { name: 'n', owner },
      CHILDREN,
      async (_, owned) => void found.push(...owned)
    )
    return found
  }
  return { a: of('a'), b: of('b'), store }
}

test('a sink has the children of the shards that are still its own (SPEC R68)', async t => {
  const { a, b, store } = sinks()
  await a.claim([0, 1])
  await b.claim([1])
  t.is(await a.inherit(CHILDREN), undefined)
  t.deepEqual(await store('a'), [2, 3])
  t.deepEqual(await b.claim([0]), [], 'to look stores no cursor')
})

test('a sink at a parent ends if another has stored a cursor of a child (SPEC R68)', async t => {
  const { a, b, store } = sinks()
  await a.claim([0, 1])
  await a.inherit(CHILDREN)
  await store('a')
  await b.claim([0, 1]) // it has not heard of the split
  t.is(await b.inherit(CHILDREN), 2)
})
