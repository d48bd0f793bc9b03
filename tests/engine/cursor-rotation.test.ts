/** A reader that is slower than the writers, and the records that never stop changing. */
import test from 'ava'
import { changesSince } from '../../engine/changes.js'
import { decodeCursor, encodeCursor, joinCursors, startOf } from '../../engine/cursor.js'
import { limits } from '../../engine/limits.js'
import { describeSeed, pickSeed, seededRandom } from '../support/ports.js'
import { openShard, put } from './shards.js'

/** It goes on from what a node would have committed, as one that restarts after each page. */
class SlowReader {
  readonly shard = openShard(1)
  readonly given: string[] = []
  cursor = startOf(0)
  #time = 0

  write (key: string, text = ''): void {
    this.shard.write(put(key, ++this.#time, { time: this.#time, text }))
  }

  writeEach (prefix: string, count: number): void {
    for (let i = 0; i < count; i++) this.write(`${prefix}${i}`)
  }

  /** @returns whether more waits */
  read (limit: number, largeBytes = Infinity, maxBytes = Infinity): boolean {
    const large = { bytes: largeBytes, isBehindOthers: false }
    const page = changesSince(this.shard, this.cursor, limit, maxBytes, Infinity, large)
    if (page.outcome !== 'changes') throw new Error(page.outcome)
    this.given.push(...page.changes.map(({ key }) => key))
    this.cursor = joinCursors(this.cursor, decodeCursor(encodeCursor(page.cursor), 0, limits))
    return page.more
  }

  /** The most records that came without this one, from the record `from` on. */
  longestWait (key: string, from = 0): number {
    let [wait, longest] = [0, 0]
    for (const given of this.given.slice(from)) {
      longest = Math.max(longest, wait = given === key ? 0 : wait + 1)
    }
    return longest
  }
}

for (const limit of [1, 7]) {
  test(`records that all change between pages of ${limit} come in turns (SPEC C5)`, t => {
    const reader = new SlowReader()
    for (let page = 0; page < 400; page++) {
      reader.writeEach('k', 60)
      reader.read(limit)
    }
    for (let i = 0; i < 60; i++) t.is(reader.longestWait(`k${i}`, 2 * limit), 59)
  })

  test(`any key comes in 16 passes, a hot one in about each, pages of ${limit} (SPEC C5)`, t => {
    const seed = pickSeed()
    t.log(describeSeed(seed))
    const random = seededRandom(seed)
    const reader = new SlowReader()
    const records = 100
    reader.writeEach('k', records - 1)
    while (reader.given.length < 20_000) {
      for (let i = 0; i < 5 * limit; i++) reader.write(`k${random.uint32() % (records - 1)}`)
      reader.write('hot')
      reader.read(limit)
    }
    const from = 3 * records
    const times = reader.given.filter(key => key === 'hot').length
    t.true(reader.given.length / times <= records + 16 * limit, `${times} times`)
    t.true(reader.longestWait('hot', from) <= 16 * (records + limit))
    for (let i = 0; i < records - 1; i++) {
      t.true(reader.longestWait(`k${i}`, from) <= 16 * (records + limit))
    }
  })
}

test('a hot key that is large has its turn too (SPEC C5, B15)', t => {
  const reader = new SlowReader()
  for (let page = 0; page < 200; page++) {
    reader.writeEach('k', 30)
    reader.write('large', 'x'.repeat(2000))
    reader.read(4, 1000)
  }
  for (const key of ['large', 'k0', 'k29']) t.is(reader.longestWait(key, 8), 30)
})

test('where too many wait to look at all, the newest come, and the others by chance', t => {
  const reader = new SlowReader()
  const records = 3 * limits.maxRotatedEntries
  for (let page = 0; page < 80; page++) {
    reader.writeEach('k', records)
    reader.read(1000)
  }
  t.true(reader.longestWait(`k${records - 1}`, 2000) <= 2 * limits.maxRotatedEntries + 1000)
  const middle = reader.given.map(key => Number(key.slice(1)))
    .filter(n => n > 1000 && n < records - limits.maxRotatedEntries)
  t.true(new Set(middle).size > limits.maxRotatedEntries)
})

test('a slow reader of records that are written once is given none twice (SPEC C4)', t => {
  const reader = new SlowReader()
  for (let page = 0; page < 100; page++) {
    reader.writeEach(`${page}-`, 20)
    reader.read(4)
  }
  while (reader.read(4));
  t.deepEqual([reader.given.length, new Set(reader.given).size], [2000, 2000])
})

test('when the writers stop, one record in eight comes twice at most (SPEC C4)', t => {
  const reader = new SlowReader()
  for (let page = 0; page < 5; page++) {
    reader.writeEach('k', 800)
    reader.read(4)
  }
  reader.given.length = 0
  while (reader.read(4));
  t.true(new Set(reader.given).size >= 796)
  t.true(reader.given.length <= 800 * 8 / 7)
})

test('the cursor of an earlier build, with a vector of its own in the round, goes on', t => {
  const reader = new SlowReader()
  reader.writeEach('k', 20)
  reader.read(4)
  const { round, readDependency } = reader.cursor
  if (round === undefined) throw new Error('no round is under way')
  reader.cursor = { ...reader.cursor, round: { ...round, rotation: readDependency } }
  while (reader.read(4));
  t.is(new Set(reader.given).size, 20)
})

test('the bound holds where bytes end the pages long before their limit (SPEC C5)', t => {
  const reader = new SlowReader()
  const text = 'x'.repeat(1000)
  for (let page = 0; page < 1000; page++) {
    for (let i = 0; i < 10; i++) reader.write(`k${(page * 10 + i) % 40}`, text)
    reader.write('hot', text)
    reader.read(2000, Infinity, 4000)
  }
  t.true(reader.longestWait('hot') <= 16 * (41 + 4))
})
