/**
 * The graves of removals from sets: a part of the floor (SPEC E21).
 *
 * An add that was sent again has a copy at each holder that took it. One of them may be away for
 * longer than the removal is kept. Its copy then meets the grave, from which the removal is made
 * anew (merge/old-removals.ts).
 *
 *   bound        limits.maxRemovalGraves, apart from the graves of deletes: a busy set pushes none
 *                of those out. The oldest go first
 *   invariants   a grave takes back exactly the adds that its removal would have taken back
 */
import { hash53 } from '../base/hash.js'
import type { ByteReader } from '../bytes/byte-reader.js'
import type { ByteWriter } from '../bytes/byte-writer.js'
import { takesBack, type SetClaim } from '../fields/set.js'
import type { Limits } from '../limits.js'
import type { Entry } from '../record/entry.js'
import { claimsOf } from '../record/record.js'

type RemovalGrave = Pick<SetClaim, 'sequence' | 'epoch'>

/** By the hash of key, field, element and the writer of the add. */
export type RemovalGraves = ReadonlyMap<number, RemovalGrave>

/** The graves of the removals in these entries. */
export function removalGravesOf (dropped: readonly Entry[]): RemovalGraves {
  const graves = new Map<number, RemovalGrave>()
  for (const entry of dropped) {
    for (const claim of claimsOf(entry)) {
      if (claim.kind !== 'remove') continue
      bury(graves, hashOf(entry.key, claim), { sequence: claim.sequence, epoch: claim.epoch })
    }
  }
  return graves
}

export function joinRemovalGraves (
  a: RemovalGraves,
  b: RemovalGraves,
  { maxRemovalGraves }: Limits
): RemovalGraves {
  if (b.size === 0) return a
  const both = new Map(a)
  for (const [hash, grave] of b) bury(both, hash, grave)
  if (both.size <= maxRemovalGraves) return both
  const newestFirst = [...both].sort(([hashA, x], [hashB, y]) => y.epoch - x.epoch || hashA - hashB)
  return new Map(newestFirst.slice(0, maxRemovalGraves))
}

/** The dropped removal that takes this add back, where its grave is remembered. */
export function buriedRemovalOf (
  graves: RemovalGraves,
  key: string,
  add: SetClaim
): SetClaim | undefined {
  const grave = graves.get(hashOf(key, add))
  if (grave === undefined) return undefined
  const removal: SetClaim = { ...add, ...grave, kind: 'remove' }
  return takesBack(removal, add) ? removal : undefined
}

/** Of two removals the grave keeps the one that takes back more. */
function bury (graves: Map<number, RemovalGrave>, hash: number, grave: RemovalGrave): void {
  const before = graves.get(hash)
  const isLater = before === undefined ||
    (grave.sequence - before.sequence || grave.epoch - before.epoch) > 0
  if (isLater) graves.set(hash, grave)
}

function hashOf (key: string, { field, element, writer }: SetClaim): number {
  return hash53(JSON.stringify([key, field, element, writer]))
}

/** [their number, then hash, sequence and epoch of each, by hash] */
export function writeRemovalGraves (writer: ByteWriter, graves: RemovalGraves): void {
  writer.count(graves.size)
  for (const [hash, { sequence, epoch }] of [...graves].sort(([a], [b]) => a - b)) {
    for (const value of [hash, sequence, epoch]) writer.count(value)
  }
}

/** @throws RangeError when the bytes are not canonical, or not within limits */
export function readRemovalGraves (
  reader: ByteReader,
  { maxRemovalGraves }: Limits
): RemovalGraves {
  const graves = new Map<number, RemovalGrave>()
  if (reader.left === 0) return graves
  const count = reader.count()
  if ((count === 0 && reader.left === 0) || count > maxRemovalGraves) {
    throw new RangeError(`${count} compacted set removals, 1 to ${maxRemovalGraves} are allowed`)
  }
  let previous = -1
  for (let i = 0; i < count; i++) {
    const hash = reader.count()
    if (hash <= previous) {
      throw new RangeError(`the list of compacted set removals is malformed at ${hash}`)
    }
    graves.set(hash, { sequence: reader.count(), epoch: reader.count() })
    previous = hash
  }
  return graves
}
