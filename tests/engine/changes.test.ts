import { limits } from '../../engine/limits.js'
import test, { type ExecutionContext } from 'ava'
import { changesSince, type Change as Delivered, type ChangePage } from '../../engine/changes.js'
import { decodeCursor, encodeCursor, joinCursors, followStart, startOf,
  type Cursor } from '../../engine/cursor.js'
import type { Shard } from '../../engine/shard.js'
import { covers, sameVector } from '../../engine/base/state-vector.js'
import type { Fields } from '../../engine/base/values.js'
import { describeSeed, pickSeed, seededRandom } from '../support/ports.js'
import { fieldsIn } from '../../engine/row/row.js'
import { del, dump, openShard, put, replace } from './shards.js'

type Feed = ReturnType<typeof openShard>
type Change = Omit<Delivered, 'token'>
type Changes = Omit<ChangePage & { outcome: 'changes' }, 'changes'> & {
  readonly changes: readonly Change[]
}

function poll (
  t: ExecutionContext,
  shard: Shard,
  cursor: Cursor,
  limit = 100,
  maxBytes?: number
): Changes {
  const page = changesSince(shard, cursor, limit, maxBytes)
  if (page.outcome !== 'changes') {
    t.fail(`the replica answered ${page.outcome}`)
    throw new Error(page.outcome)
  }
  return asRead(page)
}

/** The page as its reader has it. */
function asRead (page: ChangePage & { outcome: 'changes' }): Changes {
  const changes = page.changes.map(({ row, ...change }) => ({
    ...change,
    shard: 0,
    fields: fieldsIn(row) as Fields
  }))
  return { ...page, changes }
}

/** A consumer who keeps a copy of the shard from what polls tell him. */
class Consumer {
  readonly view = new Map<string, Fields>()
  readonly versions = new Map<string, number>()
  cursor = startOf(0)

  constructor (readonly t: ExecutionContext) {}

  take ({ changes, cursor }: Changes): void {
    for (const change of changes) {
      if (change.deleted) this.view.delete(change.key)
      else this.view.set(change.key, change.fields)
      this.t.true(change.version >= (this.versions.get(change.key) ?? 0), `${change.key} went back`)
      this.versions.set(change.key, change.version)
    }
    this.t.true(
      covers(cursor.seen, this.cursor.seen) &&
        covers(cursor.readDependency, this.cursor.readDependency),
      'the cursor went back'
    )
    // As over the wire: a cursor must survive being written and read.
    this.cursor = decodeCursor(encodeCursor(cursor), 0, limits)
  }

  drain (shard: Shard, limit = 100, maxBytes?: number): Change[] {
    const all: Change[] = []
    for (let rounds = 0; rounds < 10_000; rounds++) {
      const page = poll(this.t, shard, this.cursor, limit, maxBytes)
      this.take(page)
      all.push(...page.changes)
      if (!page.more) return all
      this.t.true(page.changes.length > 0, 'a page that is not the last one holds something')
    }
    this.t.fail('draining does not end')
    return all
  }

  records (): Record<string, Fields> {
    return Object.fromEntries(
      [...this.view].sort(([a], [b]) => a < b ? -1 : 1).map((
        [key, fields]
      ) => [key, Object.fromEntries(Object.entries(fields).sort(([a], [b]) => a < b ? -1 : 1))])
    )
  }
}

const fill = (shard: Shard, count: number, prefix = 'k'): void => {
  for (let i = 0; i < count; i++) shard.write(put(`${prefix}${i}`, i + 1, { n: i }))
}

test('nothing has changed in an empty shard, nor since the end', t => {
  const shard = openShard(1)
  t.deepEqual(poll(t, shard, startOf(0)), {
    outcome: 'changes',
    changes: [],
    cursor: startOf(0),
    more: false
  })
  fill(shard, 3)
  const { cursor } = poll(t, shard, startOf(0))
  t.deepEqual(poll(t, shard, cursor).changes, [])
})

test('a change says what a record is now, and which fields were written since', t => {
  const shard = openShard(1)
  shard.write(put('a', 1, { x: 1, y: 1 }))
  const first = poll(t, shard, startOf(0))
  t.deepEqual(first.changes, [{
    key: 'a',
    shard: 0,
    deleted: false,
    fields: { x: 1, y: 1 },
    changed: ['x', 'y'],
    version: 1
  }])
  shard.write(put('a', 2, { y: 2 }))
  shard.write(del('b', 3))
  t.deepEqual(poll(t, shard, first.cursor).changes, [
    { key: 'a', shard: 0, deleted: false, fields: { x: 1, y: 2 }, changed: ['y'], version: 2 },
    { key: 'b', shard: 0, deleted: true, fields: {}, changed: [], version: 3 }
  ])
})

test('each changed record comes once, however many writers changed it how often', t => {
  const shard = openShard(9)
  for (const incarnation of [1, 2, 3]) {
    const other = openShard(incarnation)
    for (let i = 0; i < 50; i++) {
      other.write(put(`k${i % 5}`, i, { [`f${incarnation}`]: i }))
      other.flush()
    }
    shard.merge(other.encode())
  }
  const { changes, more } = poll(t, shard, startOf(0))
  t.deepEqual(changes.map(change => change.key).sort(), ['k0', 'k1', 'k2', 'k3', 'k4'])
  t.false(more)
  for (const change of changes) t.deepEqual([...change.changed].sort(), ['f1', 'f2', 'f3'])
})

test('a record of several writers comes once, over however many pages (SPEC C4)', t => {
  const [shard, other] = [openShard(9), openShard(8)]
  for (const incarnation of [1, 2, 3]) {
    const feed = openShard(incarnation)
    for (let i = 0; i < 50; i++) feed.write(put(`k${i}`, i, { [`f${incarnation}`]: i }))
    shard.merge(feed.encode())
  }
  other.merge(shard.encode())
  for (const limit of [1, 7, 49, 50, 149]) {
    const consumer = new Consumer(t)
    t.is(consumer.drain(shard, limit).length, 50, `pages of ${limit}`)
    t.deepEqual(consumer.records(), dump(shard))
  }
  const consumer = new Consumer(t)
  consumer.take(poll(t, shard, consumer.cursor, 20))
  shard.write(put('k0', 100, { f1: 'new' }))
  other.merge(shard.encode())
  t.true(consumer.drain(other, 7).length <= 31, 'on another replica, and one has changed meanwhile')
  t.deepEqual(consumer.records(), dump(shard))
})

// It was never given the records that change most: they always lie at the end of the log.
for (const [limit, often] of [[16, 40], [2, 5]] as const) {
  test(`a reader of ${limit} at a time, slower than the writers, comes to every record`, t => {
    const shard = openShard(1)
    const counts = new Map<string, number>()
    const seed = pickSeed()
    t.log(describeSeed(seed))
    const random = seededRandom(seed)
    let time = 0
    const write = (key: string): void => {
      shard.write(put(key, ++time, { time }))
    }
    let cursor = startOf(0)
    for (let round = 0; round < 5000; round++) {
      for (let i = 0; i < often; i++) write(`often${random.uint32() % 500}`)
      for (let i = 0; i < 10; i++) write(`always${i}`)
      const page = poll(t, shard, cursor, limit)
      t.true(page.changes.length <= limit)
      cursor = page.cursor
      for (const { key } of page.changes) counts.set(key, (counts.get(key) ?? 0) + 1)
    }
    t.true(counts.size > 500, `${counts.size} of 510`)
    for (let i = 0; i < 10; i++) t.true((counts.get(`always${i}`) ?? 0) > 5, `always${i}`)
  })
}

// Another replica had dropped the tombstone, and given nothing for it.
test('a tombstone that was passed does not stand for the record written again', t => {
  const [a, b] = [openShard(1), openShard(2)]
  a.write(del('offer', 1))
  a.write(put('other', 2, { x: 1 }))
  b.merge(a.encode())
  b.collect({ stable: new Map([[1, 2]]), before: 5, forcedBefore: 0 })
  b.write(put('offer', 10, { price: 5 }))
  a.merge(b.encode(a.known))
  b.merge(a.encode(b.known))
  const consumer = new Consumer(t)
  consumer.take(poll(t, b, consumer.cursor, 1))
  consumer.drain(a, 1)
  t.deepEqual(consumer.records(), dump(a))
})

test('a reader that starts again with its group lacks nothing (SPEC C2, C11)', t => {
  const shard = openShard(1)
  const drop = () => shard.collect({ stable: shard.known, before: 1000, forcedBefore: 0 })
  fill(shard, 3)
  shard.write(del('k1', 10))
  const { cursor } = poll(t, shard, startOf(0))
  drop()
  const again = decodeCursor(encodeCursor(followStart(cursor, 4)), 0, limits)
  t.is(changesSince(openShard(2), again, 10).outcome, 'behind', 'it might be given older records')
  const page = poll(t, shard, again, 1)
  t.deepEqual([...page.changes, ...poll(t, shard, page.cursor).changes].map(({ key }) => key), [
    'k0',
    'k2'
  ])
  t.is(page.cursor.generation, 4)
  shard.write(del('k2', 20))
  drop()
  t.is(changesSince(shard, again, 10).outcome, 'reset', 'it has not seen this tombstone')
})

test('a page may be empty where it would pass many entries that bring nothing new', t => {
  const shard = openShard(9)
  for (const incarnation of [1, 2]) {
    const feed = openShard(incarnation)
    for (let i = 0; i < 50; i++) feed.write(put(`k${i}`, i, { [`f${incarnation}`]: i }))
    shard.merge(feed.encode())
  }
  let cursor = startOf(0)
  const sizes: number[] = []
  for (let more = true; more;) {
    const page = changesSince(shard, cursor, 25, Infinity, 10)
    if (page.outcome !== 'changes') return t.fail(page.outcome)
    sizes.push(page.changes.length)
    ;({ cursor, more } = page)
  }
  t.is(sizes.reduce((sum, size) => sum + size, 0), 50)
  t.true(sizes.includes(0), sizes.join())
  return undefined
})

test('the backlog of a consumer never exceeds the live records, however far behind it is', t => {
  const shard = openShard(1)
  fill(shard, 20)
  const { cursor } = poll(t, shard, startOf(0))
  for (let i = 0; i < 20_000; i++) {
    shard.write(put(`k${i % 20}`, 1000 + i, { n: i }))
    if (i % 50 === 0) shard.flush()
  }
  t.is(poll(t, shard, cursor, 10_000).changes.length, 20)
})

test('pages end at the limit, and together they are everything', t => {
  const shard = openShard(1)
  fill(shard, 95)
  for (const limit of [1, 7, 94, 95, 96]) {
    const consumer = new Consumer(t)
    let pages = 0
    for (let more = true; more; pages++) {
      const page = poll(t, shard, consumer.cursor, limit)
      t.true(page.changes.length <= limit)
      consumer.take(page)
      more = page.more
    }
    t.is(pages, Math.ceil(95 / limit), `limit ${limit}`)
    t.deepEqual(consumer.records(), dump(shard))
  }
})

test('pages end at about the number of bytes asked for, but hold at least one record', t => {
  const shard = openShard(1)
  for (let i = 0; i < 20; i++) shard.write(put(`k${i}`, 1, { text: 'x'.repeat(10_000) }))
  t.is(poll(t, shard, startOf(0), 100, 1).changes.length, 1)
  const page = poll(t, shard, startOf(0), 100, 100_000)
  t.true(page.more)
  t.true(page.changes.length >= 3 && page.changes.length <= 10, `${page.changes.length} records`)
  const consumer = new Consumer(t)
  t.is(consumer.drain(shard, 100, 25_000).length, 20)
  t.deepEqual(consumer.records(), dump(shard))
})

test('a cursor continues on another replica (SPEC C3)', t => {
  const [a, b] = [openShard(1), openShard(2)]
  fill(a, 10, 'a')
  fill(b, 10, 'b')
  a.merge(b.encode())
  b.merge(a.encode())
  const consumer = new Consumer(t)
  consumer.take(poll(t, a, consumer.cursor, 7))
  b.write(put('new', 100, { x: 1 }))
  const rest = consumer.drain(b, 4)
  t.is(rest.length, 14, 'nothing that was read on the first replica comes again')
  t.deepEqual(consumer.records(), dump(b))
})

test('a replica that is behind a cursor answers with nothing (SPEC C2)', t => {
  const [a, b] = [openShard(1), openShard(2)]
  fill(a, 3)
  b.merge(a.encode())
  a.write(put('k0', 100, { n: 'new' }))
  const { cursor } = poll(t, a, startOf(0))
  t.deepEqual(changesSince(b, cursor, 10), { outcome: 'behind' })
  b.merge(a.encode(b.stateVector))
  t.deepEqual(poll(t, b, cursor).changes, [])
})

// The page skipped a superseded entry because of one that only the first replica had: the second
// must not go on.
test('a replica that is behind what half a page was based on answers with nothing, too', t => {
  const [a, b] = [openShard(1), openShard(2)]
  fill(a, 5)
  b.merge(a.encode())
  a.write(put('k0', 100, { n: 'new' }))
  const page = poll(t, a, startOf(0), 2)
  t.true(page.more)
  t.false(page.changes.some(change => change.key === 'k0'))
  t.deepEqual(changesSince(b, page.cursor, 10), { outcome: 'behind' })
})

test('a busy writer does not starve a quiet one (SPEC C5)', t => {
  const shard = openShard(9)
  const busy = openShard(1)
  fill(busy, 1000, 'busy')
  shard.merge(busy.encode())
  const quiet = openShard(2)
  fill(quiet, 3, 'quiet')
  shard.merge(quiet.encode())
  const { changes } = poll(t, shard, startOf(0), 10)
  t.is(changes.length, 10)
  t.is(changes.filter(change => change.key.startsWith('quiet')).length, 3)
})

// Each page began with the same writer, and its records filled the page.
for (
  const [title, limit, padding, maxBytes] of [['one record a page', 1, 0, undefined], [
    'pages that one record fills',
    100,
    2000,
    1000
  ]] as const
) {
  test(`a quiet writer is not starved with ${title} (SPEC C5)`, t => {
    const shard = openShard(9)
    const feeds = [1, 2, 3].map(incarnation => openShard(incarnation))
    const [busy, ...quiet] = feeds as [Feed, Feed, Feed]
    quiet.forEach((feed, i) => fill(feed, 5, `quiet${i}-`))
    const met = new Set<string>()
    let { cursor } = poll(t, shard, startOf(0))
    const text = 'x'.repeat(padding)
    for (let i = 0; i < 1000; i++) {
      for (let n = 0; n < 20; n++) busy.write(put(`busy${i % 10}-${n}`, i + 1, { text }))
      for (const feed of feeds) shard.merge(feed.encode(shard.known))
      const page = poll(t, shard, cursor, limit, maxBytes)
      for (const { key } of page.changes) met.add(key)
      cursor = page.cursor
    }
    t.is([...met].filter(key => key.startsWith('quiet')).length, 10)
    t.true([...met].filter(key => key.startsWith('busy')).length > 20)
  })
}

// The number that stood for chance kept time with the writers.
test('no rhythm of a busy writer starves a quiet one, nor some of its own records (SPEC C5)', t => {
  for (const perPage of [1, 27, 32, 45, 65, 2048]) {
    const shard = openShard(1)
    const quiet = openShard(2)
    fill(quiet, 1, 'quiet')
    fill(shard, 1000, 'busy')
    let { cursor } = poll(t, shard, startOf(0), 1)
    shard.merge(quiet.encode())
    const met = new Set<string>()
    for (let pages = 0, i = 0; pages < 800; pages++) {
      for (let n = 0; n < perPage; n++) shard.write(put(`busy${i++ % 1000}`, 1000 + i, { n: i }))
      const page = poll(t, shard, cursor, 1)
      for (const { key } of page.changes) met.add(key)
      cursor = page.cursor
    }
    t.true([...met].some(key => key.startsWith('quiet')), `${perPage} writes a page`)
    t.true(met.size > 90, `${met.size} records with ${perPage} writes a page`)
  }
})

test('a key that never stops changing is delivered all the same', t => {
  const shard = openShard(1)
  fill(shard, 50)
  const consumer = new Consumer(t)
  let delivered = 0
  for (let i = 0; i < 200; i++) {
    shard.write(put('k0', 1000 + i, { n: i }))
    const page = poll(t, shard, consumer.cursor, 1)
    consumer.take(page)
    delivered += page.changes.filter(change => change.key === 'k0').length
  }
  t.true(delivered > 100, `${delivered} times`)
})

test('a delete is delivered to a consumer who was away', t => {
  const shard = openShard(1)
  fill(shard, 3)
  const consumer = new Consumer(t)
  consumer.drain(shard)
  shard.write(del('k1', 50))
  shard.compact()
  t.deepEqual(consumer.drain(shard).map(({ key, deleted }) => [key, deleted]), [['k1', true]])
  t.deepEqual(consumer.records(), dump(shard))
})

test('at the end of a shard, the read dependency equals what was seen', t => {
  const shard = openShard(1)
  fill(shard, 5)
  const { cursor } = poll(t, shard, startOf(0))
  t.true(sameVector(cursor.seen, cursor.readDependency))
  t.true(sameVector(cursor.seen, shard.stateVector))
})

test('a poll keeps the generation of its cursor', t => {
  const shard = openShard(1)
  fill(shard, 5)
  t.is(poll(t, shard, startOf(0, 3), 2).cursor.generation, 3)
})

test('whatever replicas a consumer polls in whatever pages, its view ends as the dump', t => {
  const seed = pickSeed()
  t.log(describeSeed(seed), 'npm run test:only -- tests/engine/changes.test.ts')
  const random = seededRandom(seed)
  const below = (end: number): number => random.uint32() % end
  for (let round = 0; round < 30; round++) {
    const replicas = [openShard(1), openShard(2), openShard(3)] as const
    const consumers = [new Consumer(t), new Consumer(t)]
    for (let step = 0; step < 300; step++) {
      const shard = replicas[below(3)] ?? replicas[0]
      const key = `k${below(12)}`
      const version = 1 + Math.floor(step / 2) + below(20)
      const stamp = step * 4
      switch (below(9)) {
        case 0:
          shard.write(del(key, version, stamp))
          break
        case 1:
          shard.write(replace(key, version, { r: step }, stamp))
          break
        case 2:
          shard.flush()
          break
        case 3:
          shard.compact()
          break
        case 4: {
          const other = replicas[below(3)] ?? replicas[0]
          if (other !== shard) {
            shard.merge(other.encode(below(2) === 0 ? shard.stateVector : undefined))
          }
          break
        }
        case 5:
        case 6: {
          const consumer = consumers[below(2)] as Consumer
          const page = changesSince(shard, consumer.cursor, 1 + below(6), 1 + below(400))
          if (page.outcome === 'changes') consumer.take(asRead(page))
          break
        }
        default:
          shard.write(put(key, version, { [`f${below(4)}`]: step }, stamp))
      }
    }
    const [a, b, c] = replicas
    for (const other of [b, c]) a.merge(other.encode(a.stateVector))
    for (const consumer of consumers) {
      consumer.drain(a, 1 + below(5))
      t.deepEqual(consumer.records(), dump(a), describeSeed(seed))
    }
    const [one, two] = consumers as [Consumer, Consumer]
    t.deepEqual(poll(t, a, joinCursors(one.cursor, two.cursor)).changes, [])
  }
})
