/** An expiry is forgotten in the end, but not what the expiring write had replaced (SPEC E28). */
import assert from 'node:assert/strict'
import test from 'ava'
import * as fc from 'fast-check'
import { isEmpty, LAST_SECOND } from '../../../engine/tombstones/archive.js'
import { compactWriters } from '../../../engine/blocks/writer-compaction.js'
import { canPatch } from '../../../engine/tombstones/horizon.js'
import { limitsWith } from '../../../engine/limits.js'
import { finish } from '../../../engine/time-slices.js'
import { unsetting, type Write } from '../../../engine/write/write.js'
import { assertProperty } from '../../support/properties.js'
import { assertWhole, del, dump, openShardWithClock, put, replace,
  type TestShard } from '../shards.js'

const EXPIRES = 1000
const limits = limitsWith({ maxEndedIncarnations: 1 })

const unset = (version: number, ...names: string[]): Write => ({
  ...del('k', version),
  row: unsetting(names)
})
const expiring = (write: Write): Write => ({ ...write, expires: EXPIRES })

function replicas () {
  let now = 0
  const all = [1, 2, 3].map(id => openShardWithClock(id, () => now, limits))
  const pull = (to: TestShard, from: TestShard) =>
    canPatch(from.horizon, to.known)
      ? to.merge(from.encode(to.known))
      : to.reset(from.encode(), from.horizon)
  const settle = (some = all) => {
    while (new Set(some.map(({ digest }) => digest)).size > 1) {
      for (const to of some) for (const from of some) if (to !== from) pull(to, from)
    }
  }
  const purge = (some = all) => {
    now = EXPIRES
    for (const shard of some) {
      shard.expire()
      shard.flush()
    }
    settle(some)
    for (const shard of some) {
      shard.collect({ stable: shard.known, before: Infinity, forcedBefore: 0 })
    }
  }
  const forget = () => {
    for (const shard of all) finish(shard.forgetting({ deleteS: 0, expiryS: LAST_SECOND }))
  }
  return { all: all as [TestShard, TestShard, TestShard], pull, settle, purge, forget }
}

const wide = Array.from({ length: 100 }, (_, i) => put('k', 1, { [`other${i}`]: i }))

const histories: Record<string, readonly Write[]> = {
  'an unset': [unset(10, 'f'), expiring(put('k', 20, { f: 2 }))],
  'a delete': [del('k', 10), expiring(replace('k', 20, { g: 2 }))],
  'a value': [put('k', 10, { f: 1 }), expiring(put('k', 20, { f: 2 }))],
  'a value beside another': [put('k', 10, { f: 1, g: 1 }), expiring(put('k', 20, { f: 2 }))],
  'a replacement': [replace('k', 10, { g: 1 }), expiring(replace('k', 20, { g: 2 }))],
  'a value that it deletes': [put('k', 10, { f: 1 }), expiring(replace('k', 20, { g: 2 }))],
  'a value after an unset': [
    unset(10, 'f'),
    put('k', 15, { f: 1 }),
    expiring(put('k', 20, { f: 2 })),
    expiring(put('k', 25, { f: 3 }))
  ],
  'an unset in a wide record': [...wide, unset(10, 'f'), expiring(put('k', 20, { f: 2 }))]
}

for (const [name, writes] of Object.entries(histories)) {
  test(`an old event stays out after the expiry of a write that replaced ${name}`, t => {
    for (const order of [writes, writes.toReversed()]) {
      for (const writers of [1, 2]) {
        const { all, settle, purge, forget } = replicas()
        order.forEach((write, i) => all[i % writers]?.write(write))
        for (const shard of all) shard.flush()
        settle()
        purge()
        forget()
        for (const shard of all) {
          shard.write(put('k', 5, { f: 'old' }, 2000))
          t.is(shard.get('k')?.['f'], undefined)
          shard.flush()
          assertWhole(t, shard)
        }
      }
    }
  })
}

test('a delete that arrives after the expiry was purged is remembered too', t => {
  const { all: [a], purge, forget } = replicas()
  a.write(expiring(replace('k', 20, { f: 2 })))
  purge()
  a.write(del('k', 10, 2000))
  purge()
  forget()
  a.write(put('k', 5, { f: 'old' }, 2001))
  t.is(a.get('k'), undefined)
})

test('nothing is left of a key that only had expiring writes', t => {
  const { all, all: [a], purge, forget } = replicas()
  a.write(expiring(put('k', 10, { f: 1 })))
  a.write(expiring(replace('k', 20, { f: 2 })))
  a.write(expiring(put('k', 30, { f: 3, g: 3 })))
  purge()
  forget()
  for (const { index, horizon } of all) t.true(index.size === 0 && isEmpty(horizon.archive))
})

for (const isCopied of [false, true]) {
  test(`a replica that missed the expiry loses the ${isCopied ? 'copy of a ' : ''}value`, t => {
    const { all, all: [a, b, away], settle, purge, forget } = replicas()
    a.write(put('k', 10, { f: 1, g: 1 }))
    b.write(put('other', 10, { f: 1 }))
    for (const shard of all) shard.flush()
    settle()
    if (isCopied) {
      const copies = [
        ...compactWriters(away, away.stateVector, { drawIncarnation: () => 9, limits })
      ]
      t.true(copies.length > 0)
      for (const { delta } of copies) away.merge(delta)
    }
    a.write(expiring(put('k', 20, { f: 2 })))
    purge([a, b])
    forget()
    settle()
    for (const shard of all) t.deepEqual(shard.get('k'), { g: 1 })
  })
}

const step = fc.record({
  does: fc.constantFrom('put', 'replace', 'unset', 'delete', 'pull', 'pull'),
  at: fc.constantFrom(0, 1, 2),
  from: fc.constantFrom(0, 1, 2),
  version: fc.integer({ min: 2, max: 9 }),
  names: fc.subarray(['f', 'g', 'h'], { minLength: 1 }),
  expires: fc.boolean(),
  keepLoser: fc.boolean()
})

test('replicas keep the same entries, whichever writes expire (SPEC E2)', async t => {
  const property = fc.property(fc.array(step, { maxLength: 30 }), fc.boolean(), (steps, isWide) => {
    const { all, pull, settle, purge, forget } = replicas()
    const lasting = new Set<string>()
    for (const write of isWide ? wide : []) all[0].write({ ...write, version: 50, stamp: 50 })
    for (const [i, { does, at, from, version, names, expires, keepLoser }] of steps.entries()) {
      if (does === 'pull') {
        if (at !== from) pull(all[at], all[from])
        continue
      }
      const fields = Object.fromEntries(names.map(name => [name, i]))
      const write = {
        ...does === 'delete' ? del('k', version) : does === 'unset'
          ? unset(version, ...names)
          : (does === 'put' ? put : replace)('k', version, fields),
        stamp: 100 + i * 2
      }
      const isExpiring = expires && write.row.shape.set > 0
      all[at].write(isExpiring ? expiring(write) : write, keepLoser)
      if (isExpiring) continue
      for (const name of ['put', 'unset'].includes(does) ? names : ['f', 'g', 'h']) {
        lasting.add(name)
      }
    }
    for (const shard of all) shard.flush()
    settle()
    for (const shard of all) {
      assert.deepEqual(shard.encode(), all[0].encode())
      assertWhole({ deepEqual: assert.deepEqual, is: assert.equal }, shard)
    }
    purge()
    forget()
    const before = dump(all[0])
    for (const shard of all) {
      for (const name of lasting) shard.write(put('k', 1, { [name]: 'old' }, 2000))
      assert.deepEqual(dump(shard), before)
    }
  })
  await assertProperty(t, 'tests/engine/write/expiring-writes.test.ts', property, 500)
})

test('replicas agree if a put ties with an expiring one in the same flush', t => {
  const [a, b] = [1, 2].map(id => openShardWithClock(id, () => 0)) as [TestShard, TestShard]
  a.write(expiring(put('k', 5, { f: 1, g: 1 }, 7)))
  a.write(put('k', 5, { f: 2 }, 7))
  a.flush()
  for (const delta of a.deltas) b.merge(delta)
  t.deepEqual(dump(b), dump(a))
})
