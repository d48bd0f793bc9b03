/** Committed cursors: joined in any order to the same, never moved back, bounded. */
import test from 'ava'
import { decodeCursor, encodeCursor, forgottenAt, type Cursor } from '../../engine/cursor.js'
import { limits, limitsWith } from '../../engine/limits.js'
import { CommittedCursors, type CommittedCursorsOptions } from '../../storage/committed-cursors.js'
import { describeSeed, pickSeed, seededRandom } from '../support/ports.js'

const at = (shard: number, seen: Record<number, number>, generation = 0): Cursor => {
  const vector = new Map(
    Object.entries(seen).map(([incarnation, clock]) => [Number(incarnation), clock])
  )
  return {
    shard,
    generation,
    seen: vector,
    readDependency: vector,
    horizon: new Map(),
    retired: new Map()
  }
}

const open = (
  given = limits,
  onMoved: CommittedCursorsOptions['onMoved'] = () => {}
) => new CommittedCursors({ limits: given, onMoved, onEvent: () => {} })

test('a commit answers with the joined cursor if it moved, and with null if not (SPEC C3)', t => {
  const cursors = open()
  t.deepEqual(cursors.commit('g', at(1, { 5: 3 })), encodeCursor(at(1, { 5: 3 })))
  t.is(cursors.commit('g', at(1, { 5: 2 })), null)
  t.deepEqual(cursors.commit('g', at(1, { 5: 3, 6: 1 })), encodeCursor(at(1, { 5: 3, 6: 1 })))
  // One that went another way, and less far: the next reader is asked for what it saw.
  // as seen.
  t.deepEqual(
    cursors.commit('g', at(1, { 7: 2 })),
    encodeCursor({ ...at(1, { 5: 3, 6: 1 }), readDependency: at(1, { 5: 3, 6: 1, 7: 2 }).seen })
  )
  t.is(cursors.get(1, 'other'), undefined)
  t.is(cursors.get(2, 'g'), undefined)
})

test('a later generation replaces an earlier one, and a late earlier one changes nothing', t => {
  const cursors = open()
  cursors.commit('g', at(1, { 5: 30 }))
  t.deepEqual(cursors.commit('g', at(1, { 6: 1 }, 1)), encodeCursor(at(1, { 6: 1 }, 1)))
  t.is(cursors.commit('g', at(1, { 5: 99 })), null)
})

test('replicas with the same commits are equal, whatever their order or repetition', t => {
  const seed = pickSeed()
  t.log(describeSeed(seed))
  const random = seededRandom(seed)
  const commits = Array.from(
    { length: 200 },
    () => ({
      group: `g${random.uint32() % 3}`,
      cursor: at(
        random.uint32() % 4,
        { [1 + random.uint32() % 4]: 1 + random.uint32() % 50 },
        random.uint32() % 2
      )
    })
  )
  const digests = new Set<string>()
  for (let replica = 0; replica < 4; replica++) {
    const cursors = open()
    const order = [...commits, ...commits.slice(0, 50)].map(commit => ({
      commit,
      at: random.uint32()
    })).sort((a, b) => a.at - b.at)
    for (const { commit: { group, cursor } } of order) cursors.commit(group, cursor)
    digests.add(cursors.digest([0, 1, 2, 3]))
  }
  t.is(digests.size, 1)
})

test('listed cursors read back, and a dropped shard is forgotten', t => {
  const cursors = open()
  for (const shard of [2, 1]) {
    for (const group of ['b', 'a']) cursors.commit(group, at(shard, { 5: shard }))
  }
  t.deepEqual(cursors.of([1, 2]).map(([shard, group]) => `${shard}${group}`), ['1b', '1a', '2b',
    '2a'])
  t.deepEqual([...cursors.each([1, 2], 3)], cursors.of([1, 2]).slice(3))
  t.deepEqual([...cursors.consumerGroups()], [['a', 2], ['b', 2]])
  for (const [shard, , bytes] of cursors.of([1, 2])) {
    t.deepEqual(decodeCursor(bytes, shard, limits), at(shard, { 5: shard }))
  }
  const before = cursors.digest([1, 2])
  cursors.drop(1)
  t.deepEqual(cursors.of([1]), [])
  t.not(cursors.digest([1, 2]), before)
  t.deepEqual([...cursors.consumerGroups()], [['a', 1], ['b', 1]])
})

test('consumer groups are bounded per shard', t => {
  const cursors = open()
  for (let i = 0; i < limits.maxConsumerGroups; i++) cursors.commit(`g${i}`, at(1, { 5: 1 }))
  t.throws(() => cursors.commit('one more', at(1, { 5: 1 })), {
    code: 'LIMIT_EXCEEDED',
    message: /"one more"/
  })
  t.notThrows(() => cursors.commit('g7', at(1, { 5: 2 })))
  t.notThrows(() => cursors.commit('one more', at(2, { 5: 1 })))
})

test('a group that is forgotten leaves room for another one (SPEC C14)', t => {
  const cursors = open(limitsWith({ maxConsumerGroups: 2 }))
  for (const name of ['a', 'b']) cursors.commit(name, at(1, { 5: 1 }))
  t.throws(() => cursors.commit('c', at(1, { 5: 1 })), { message: /millpond forget-group/ })
  cursors.commit('a', forgottenAt(1, 1000))
  cursors.commit('c', at(1, { 5: 1 }))
  t.deepEqual([...cursors.consumerGroups()], [['b', 1], ['c', 1]])
  t.throws(() => cursors.commit('a', at(1, { 5: 1 }, 1000)), { code: 'LIMIT_EXCEEDED' })
  t.is(cursors.commit('a', at(1, { 5: 2 })), null, 'it does not come back')
})

test('replicas keep the marks of the last groups that were forgotten (SPEC C14, B1)', t => {
  const few = limitsWith({ maxForgottenGroups: 3 })
  const names = ['a', 'b', 'c', 'd', 'e']
  const marks = names.map((name, i) => [name, forgottenAt(1, 1000 + i)] as const)
  const digests = [marks, marks.toReversed()].map(order => {
    const kept = new Map<string, Uint8Array | null>()
    const cursors = open(few, (_, name, cursor) => kept.set(name, cursor))
    for (const name of names) cursors.commit(name, at(1, { 5: 1 }))
    for (const [name, mark] of order) cursors.commit(name, mark)
    t.deepEqual(cursors.of([1]).map(([, name]) => name).sort(), ['c', 'd', 'e'])
    t.deepEqual([kept.get('a'), kept.get('b')], [null, null], 'nor does the store keep them')
    t.true(cursors.covers(1, 'a', encodeCursor(forgottenAt(1, 1000))))
    t.false(cursors.covers(1, 'f', encodeCursor(forgottenAt(1, 2000))))
    return cursors.digest([1])
  })
  t.is(digests[0], digests[1])
})

test('a committed cursor covers exactly the cursors that would not move it', t => {
  const cursors = open()
  t.false(cursors.covers(3, 'g', encodeCursor(at(3, { 7: 1 }))))
  cursors.commit('g', at(3, { 7: 5 }))
  t.true(cursors.covers(3, 'g', encodeCursor(at(3, { 7: 5 }))))
  t.true(cursors.covers(3, 'g', encodeCursor(at(3, { 7: 4 }))))
  t.false(cursors.covers(3, 'g', encodeCursor(at(3, { 7: 6 }))))
  t.false(cursors.covers(3, 'g', encodeCursor(at(3, { 7: 1 }, 1))))
  t.false(cursors.covers(3, 'other', encodeCursor(at(3, { 7: 1 }))))
})

test('replicas that took different last groups agree, beyond the bound of each (SPEC C8)', t => {
  const replicas = [open(limitsWith({ maxConsumerGroups: 1 })),
    open(limitsWith({ maxConsumerGroups: 1 }))]
  replicas.forEach((cursors, i) => cursors.commit(`g${i}`, at(1, { 5: i })))
  for (const cursors of replicas) {
    for (const other of replicas) {
      for (const [shard, group, bytes] of other.of([1])) cursors.merge(shard, group, bytes)
    }
    t.deepEqual([...cursors.consumerGroups().keys()], ['g0', 'g1'])
    t.throws(() => cursors.commit('g2', at(1, { 5: 1 })), { code: 'LIMIT_EXCEEDED' })
  }
  t.is(new Set(replicas.map(cursors => cursors.digest([1]))).size, 1)
})

test('the date of a group goes with the cursor that had it (SPEC C18)', t => {
  const cursors = open()
  cursors.commit('g', { ...at(1, { 5: 1 }), usedAt: 7 })
  cursors.commit('g', { ...at(1, { 5: 1 }), generation: 1 })
  t.deepEqual(cursors.usesOf(0).get('g'), { shards: 1, usedAt: 7 })
  cursors.merge(1, 'g', encodeCursor({ ...at(1, { 5: 1 }), generation: 99 }))
  t.deepEqual(cursors.usesOf(0).get('g'), { shards: 1, usedAt: 0 })
})
