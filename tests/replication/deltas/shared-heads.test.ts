/** Deltas on their way through a batch, and through the row of a commit. */
import assert from 'node:assert/strict'
import test from 'ava'
import * as fc from 'fast-check'
import { limits } from '../../../engine/limits.js'
import { shareHeads, restoreHeads } from '../../../replication/deltas/outbox.js'
import { deltaAt, encodeCommit, descriptorsIn } from '../../../storage/stores/sqlite-deltas.js'
import { openShard, put } from '../../engine/shards.js'
import { assertProperty } from '../../support/properties.js'

const FILE = 'tests/replication/deltas/shared-heads.test.ts'

function deltaOf (field: string): Uint8Array {
  const shard = openShard(1)
  shard.write(put('k', 1, { [field]: 1 }))
  return shard.encode()
}

/** @returns the bytes of a batch and of a row, once each has given the deltas back */
function throughBoth (given: readonly Uint8Array[]): Buffer[] {
  const batch = shareHeads(given.map((delta, shard) => [shard, delta]))
  const row = encodeCommit(given.map((data, shard) => ({ shard, seq: 2 ** 40, checksum: 0, data })))
  const places = descriptorsIn(row.places)
  const plain = given.map(delta => new Uint8Array(delta))
  assert.deepEqual(restoreHeads(batch, limits)?.map(([, delta]) => new Uint8Array(delta)), plain)
  assert.deepEqual(places.map(place => deltaAt(row.data, place)), plain)
  assert.ok(places.every(({ seq }) => seq === 2 ** 40))
  const sent = [...batch.heads?.all ?? [], ...batch.deltas.map(([, rest]) => rest)]
  return [Buffer.concat(sent), Buffer.from(row.data)]
}

test('deltas, parts of them and other bytes come out as they went in (SPEC E27)', async t => {
  const delta = fc.constantFrom('a', 'b', 'price', 'x'.repeat(100)).map(deltaOf)
  const part = fc.tuple(delta, fc.nat(12)).map(([whole, length]) => whole.subarray(0, length))
  const given = fc.array(fc.oneof(delta, part, fc.uint8Array()))
  await assertProperty(t, FILE, fc.property(given, all => void throughBoth(all)), 300)
})

test('a batch and a row have the name of a field once (SPEC E27)', t => {
  for (const bytes of throughBoth(['price', 'stock', 'price', 'price'].map(deltaOf))) {
    t.is(bytes.toString('latin1').match(/price/g)?.length, 1)
  }
})

test('shapes beyond 64 KiB stay in their deltas (SPEC E27)', t => {
  const deltas = Array.from({ length: 700 }, (_, i) => deltaOf(String(i).padEnd(100, 'x')))
  t.notThrows(() => throughBoth([...deltas, ...deltas]))
})

test('a batch that names no head, or would grow beyond a part, is refused (SPEC E27)', t => {
  const deltas = [0, 1].map((shard): [number, Uint8Array] => [shard, Uint8Array.of(1)])
  const all = [new Uint8Array(), new Uint8Array(limits.maxPartBytes)]
  for (const numbers of [[0], [0, 2], [1, 1]]) {
    t.is(restoreHeads({ deltas, heads: { all, numbers } }, limits), null)
  }
})
