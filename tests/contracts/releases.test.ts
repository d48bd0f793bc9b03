/**
 * Pins the values that stores keep and that nodes compare. A round trip through encoder and decoder
 * would not notice a change. A stored form must stay readable, and a change of any other value
 * needs a new envelope version. Entries are pinned in
 * tests/engine/fields/kinds.test.ts.
 */
import test from 'ava'
import { digestOf, encodeStateVector } from '../../engine/base/state-vector.js'
import { encodeCursor, startOf } from '../../engine/cursor.js'
import { encodeHorizon, horizonOf, forgottenOf, purgedVersionOf, purgedRemovalOf,
  decodeSchema10Horizon } from '../../engine/tombstones/horizon.js'
import { limits } from '../../engine/limits.js'
import { Entry } from '../../engine/record/entry.js'
import { compactWhole } from '../../engine/blocks/compaction.js'
import { hashOfContents } from '../../engine/scrub.js'
import { intervals } from '../../engine/timing.js'
import { writeIdentityOf } from '../../engine/write/write.js'
import { openNode } from '../../index.js'
import type { CacheAccess } from '../../replication/contexts.js'
import { rosterFrom, rosterText } from '../../replication/groups/roster-state.js'
import { Topology } from '../../engine/topology/topology.js'
import { UndiscoveredPeers } from '../../replication/membership/presence-probe.js'
import { subjectsOf } from '../../replication/transport/subjects.js'
import { CommittedCursors } from '../../storage/committed-cursors.js'
import { GroupDigests, rootOf } from '../../storage/group-digests.js'
import { openMemoryStore } from '../../storage/stores/memory-store.js'
import { openShard, put } from '../engine/shards.js'
import { replace } from '../support/replaced-adapters.js'
import { NO_ROW, rowOf } from '../../engine/row/row.js'
import { decodeSnapshot } from '../../engine/blocks/snapshot.js'

const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex')

const SEEN = new Map([[7, 5], [300, 2]])

test('an id of an operation stands for the same writer and number for ever (SPEC R11)', t => {
  t.deepEqual(writeIdentityOf('order 7'), { writer: 3039422992, sequence: 7288582589067294 })
})

test('a removal takes back repeated adds of one id for equally long in every release', t => {
  const { removalMemoryMs, removalMarginMs } = intervals
  t.deepEqual(
    { removalMemoryMs, removalMarginMs },
    { removalMemoryMs: 600_000, removalMarginMs: 60_000 }
  )
})

test('equal shards, groups and cursors have the same digests in every release (SPEC R4)', t => {
  const cursors = new CommittedCursors({ limits, onMoved: () => {}, onEvent: () => {} })
  const digests = new GroupDigests({
    limits,
    topology: new Topology({ shards: 4, groups: 2 }),
    ofShard: () => digestOf(new Map()),
    ofCursors: shards => cursors.digest(shards)
  })
  const noCursors = digests.cursorRoot(1)
  const cursor = { ...startOf(3), seen: SEEN, readDependency: SEEN }
  cursors.commit('billing', cursor)
  digests.cursorMoved(3)
  t.deepEqual({
    vector: hex(encodeStateVector(SEEN)),
    shard: digestOf(SEEN),
    group: rootOf([digestOf(SEEN), digestOf(new Map())]),
    cursor: hex(encodeCursor(cursor)),
    cursors: digests.cursorRoot(1),
    noCursors
  }, {
    vector: '02ac02020705',
    shard: 'bb13e81d7abf1ded',
    group: '35854ab2a3db7989',
    cursor: '0203000602ac02020705000000f7ecdfee0f',
    cursors: 'ccfad29034141147',
    noCursors: '0000000000000000'
  })
})

test('a GC horizon and a snapshot have the same bytes for ever', t => {
  const deletes = [new Entry('k', 1000, 1000, NO_ROW, true, 7, 4),
    new Entry('other', 900, 900, rowOf({ price: undefined }), false, 300, 1)]
  const shard = openShard(7)
  shard.write(put('k', 1000, { price: 2.5 }))
  shard.write(put('k', 1001, { stock: 3 }))
  const { snapshot, blocks } = compactWhole(shard, { ...limits, maxBlockBytes: 64 })
  t.deepEqual({
    horizon: hex(encodeHorizon(horizonOf(deletes))),
    stamped: hex(encodeHorizon(horizonOf([new Entry('k', 1000, 1001, NO_ROW, true, 7, 4)]))),
    snapshot: hex(snapshot),
    blocks: blocks.map(hex)
  }, {
    horizon: '0602ac02020705e80763' +
      '03f5c6a6c2e2526c408c200000000000408c200000000000000000016cd6886a02' +
      '4047570e346c395a408c200000000000408c200000000000000000016cd6886a02' +
      'c3d31922c50b1b63408f400000000000408f40000000000000000001ea505c240200',
    stamped: '03010705e80721c3d31922c50b1b63408f400000000000408f48000000000000000001ea505c240200',
    snapshot: '0503010702000102e907ffffffffffffff0fffffffffffffff0f01000101e9073048' +
      '020700000701010103d5ce949805fbb585d109cdaff9b10a00',
    blocks: [
      '000100e2010101057072696365e807010700010304016b000003f94100',
      '000100e20101010573746f636be907010701010304016b00000103',
      'bf50e0b000000000bf50e0b001000000'
    ]
  })
})

test('a snapshot of form 3 is still read, and its count of records is a bound (SPEC S23)', t => {
  const old = '03030107020501000000000102e907ffffffffffffff0fffffffffffffff0f0100' +
    '020700000701010103d5ce949805fbb585d109cdaff9b10a'
  t.like(decodeSnapshot(Buffer.from(old, 'hex'), limits), {
    stateVector: new Map([[7, 2]]),
    facts: { records: 1, isExact: false, liveEntries: 2, newestVersion: 1001 },
    keyPages: 1
  })
})

test('the GC horizons and snapshots of schema 10 are still read (SPEC S23)', t => {
  const horizonIn = (text: string) => decodeSchema10Horizon(Buffer.from(text, 'hex'), limits)
  const horizon = horizonIn(
    '0602ac02020705e80754' +
      '03f5c6a6c2e2526c408c200000000000408c20000000000000000001' +
      '4047570e346c395a408c200000000000408c20000000000000000001' +
      'c3d31922c50b1b63408f400000000000408f4000000000000000000100'
  )
  t.deepEqual(
    [purgedVersionOf(horizon, 'k'), purgedVersionOf(horizon, 'other', 'price'),
      purgedVersionOf(horizon, 'other')],
    [1000, 900, -1]
  )
  const sketched = horizonIn('0602ac02020705e807000320a68dd71f84078eae9d82048407a2b2cc9e0ce807')
  t.is(forgottenOf(sketched, 'k', 'price'), 1000)
  const { archive } = horizonIn(
    '03010705091c1b4bbcea3bdec75440220000000000004022000000000000000000010001e7c5cbdbfaefeb070309'
  )
  const add = {
    kind: 'add',
    field: 'tags',
    epoch: 8,
    element: 'x',
    writer: 5,
    sequence: 3
  } as const
  t.like(purgedRemovalOf(archive, 'k', add), { kind: 'remove', epoch: 9, sequence: 3 })
  const form4 = '0403010702000102e907ffffffffffffff0fffffffffffffff0f01000101e9073048' +
    '020700000701010103d5ce949805fbb585d109cdaff9b10a'
  t.like(decodeSnapshot(Buffer.from(form4, 'hex'), limits), {
    facts: { records: 1, isExact: true }
  })
})

test('the compacted tombstone of a removal has the same bytes for ever', t => {
  const claims = [
    { kind: 'remove', field: 'tags', epoch: 9, element: 'x', writer: 5, sequence: 3 } as const
  ]
  const removal = new Entry('k', 9, 9, NO_ROW, false, 7, 4, {
    expires: 0,
    late: 0,
    fieldStates: claims
  })
  t.is(
    hex(encodeHorizon(horizonOf([removal]))),
    '030107050942000faf7fab72e2e74008000000000000402200000000000000000001ea505c2402' +
      '1b4bbcea3bdec7544022000000000000402200000000000000000001ea505c240200'
  )
})

test('the scrub has the same hash of an entry for ever: another one raises alarms', t => {
  const add = {
    kind: 'add',
    field: 'tags',
    epoch: 9,
    element: 'x',
    writer: 5,
    sequence: 3
  } as const
  const extra = { expires: 70, late: 0, fieldStates: [add] }
  const entry = new Entry('k', 9, 10, rowOf({ price: 2.5 }), false, 7, 4, extra)
  t.is(hashOfContents(entry).toString(16), '5e2f739b9a0520cc')
})

test('a node finds the settings of its store again under their names', async t => {
  const settings = new Map<string, string>()
  const store = openMemoryStore()
  const setMeta = store.setMeta.bind(store)
  const node = await openNode(
    { cluster: 'c', name: 'a', caches: { offers: {} } },
    {
      openStore: () =>
        replace(store, {
          setMeta: (name: string, value: string) => {
            settings.set(name, value)
            setMeta(name, value)
          }
        })
    }
  )
  await node.close()
  t.deepEqual([...settings.keys()].sort(), ['cache', 'cluster', 'groups', 'opened', 'roster',
    'shards', 'store'])
  t.is(
    rosterText([{
      id: 'f00',
      node: 'a',
      durable: true,
      lives: [9],
      lastHeartbeat: { openedMs: 1000, count: 7 },
      isLost: false,
      isMoved: false,
      isNear: true,
      groups: new Map([[2, 'all'], [5, 'part'], [6, 'unsure']])
    }]),
    '{"stores":[{"id":"f00","node":"a","durable":true,"lives":[9],"isLost":false,"isMoved":false,' +
      '"isNear":true,"told":[1000,7],"groups":{"all":[2],"part":[5],"unsure":[6]}}]}'
  )
  const older = '{"stores":[{"id":"f00","node":"a","durable":true,"isLost":false,"isMoved":false,' +
    '"isNear":true,"told":[1000,7],"groups":{"all":[2],"part":[5],"unsure":[6]}}]}'
  t.like(rosterFrom(older).stores[0], { id: 'f00', lives: [] })
})

test('nodes listen on the same subjects for whether they are there (SPEC R20)', t => {
  const subjects: string[] = []
  const strangers = new UndiscoveredPeers({
    cache: 'offers',
    subjects: subjectsOf('c'),
    messenger: {
      serve: (subject: string) => {
        subjects.push(subject)
        return { close: () => {} }
      },
      transport: { onConnection: () => ({ close: () => {} }) }
    }
  } as unknown as CacheAccess, 0x1234_abcd)
  strangers.close()
  const bits = '00010010001101001010101111001101'
  t.deepEqual(subjects, [
    `mp.c.offers.there${bits.replaceAll('0', '.y.*').replaceAll('1', '.*.y')}`
  ])
})
