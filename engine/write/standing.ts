/**
 * Finds the entry that stands above a write, where the write is about to be taken. It looks at
 * writes that are dated by their writer's clock (hasNoEventTime). Where something newer came first,
 * such a write would lose some of its effect. So it is not taken, and its writer dates it anew. A
 * copy may arrive after the writer has given up: nobody dates that one anew, so it is never taken
 * (SPEC E9).
 */
import { isAggregate } from '../fields/aggregate-claims.js'
import type { Operation } from '../fields/kinds.js'
import { isLaterCall, tooOldToTake } from '../fields/set.js'
import { endsOperation, isEventOperation, latestReset } from './operations.js'
import { graveOf, lastBuried, lastDropped, type Floor } from '../garbage/floor.js'
import type { Entry } from '../record/entry.js'
import { crowdOf } from '../record/crowds.js'
import { claimsMetBy, claimsOf, entriesTouchedBy } from '../record/record.js'
import type { ShardState } from '../shard-state.js'
import { isUnaffected } from './write-buffer.js'
import { isClearing, type Write } from './write.js'

/**
 * @returns the version above which the write has to be dated anew, or it would lose something to an
 *   entry, or to a tombstone that was dropped; 0 where it can be taken as it is. An entry that is
 *   the write itself, taken before, takes nothing from it
 */
export function standingAbove (state: ShardState, write: Write): number {
  const { index, floor } = state
  const { key, version, stamp, operations } = write
  const isUsual = operations === undefined && isUnaffected(state, write)
  if (isUsual && state.table.isLatest(key, version, stamp)) return 0
  const head = index.get(key)
  if (operations !== undefined) {
    if (operations.some(isEventOperation)) return 0
    const hidden = hiddenElsewhere(state, write)
    if (hidden > 0) return hidden
    const isAfterAll = version > floor.newest && !isAnyAfter(head, version)
    return isAfterAll ? 0 : Math.max(
      resetAbove(head, floor, write, operations),
      buriedAbove(floor, write),
      addsAbove(head, write)
    )
  }
  const isOnTop = head === undefined ||
    (head.next === null && !head.hasClaims && head.isOlderThan(version, stamp))
  const { row: { shape } } = write
  const clears = isClearing(write)
  const touches = (name: string): boolean => clears || shape.has(name)
  if (isOnTop && version > floor.newest) return 0
  let above = 0
  for (const entry of entriesTouchedBy(head, shape, clears)) {
    if (entry.hasClaims) above = Math.max(above, claimsAbove(entry, write, touches))
    else if (takesFrom(entry, write, touches)) above = Math.max(above, entry.version)
  }
  if (version > floor.newest) return above
  // A forgotten grave may have been one of the record.
  if (version <= floor.forgotten) above = Math.max(above, floor.forgotten)
  const graves = [...clears ? [graveOf(floor, key)] : [],
    ...shape.names.map(name => graveOf(floor, key, name))]
  return Math.max(above, ...graves.filter(grave => grave >= version))
}

/**
 * The date that an add with an id has to have where it was long on its way, and its removal may be
 * dropped here and not at other replicas: as it is dated, these would hide it (SPEC E9).
 */
function hiddenElsewhere ({ floor, now }: ShardState, write: Write): number {
  const { key, version, entered, operations } = write
  const isAdd = operations?.some(({ kind }) => kind === 'add') === true
  if (entered === undefined || !isAdd || floor.newest === 0 || lastBuried(floor, key) === 0) {
    return 0
  }
  return tooOldToTake(entered.sequence, version, now())
}

/**
 * Whether the record has an entry that is dated, or was written, after this time. Of a crowd that
 * is assumed: to look at each of its entries costs more than to look closer at a few.
 */
function isAnyAfter (head: Entry | undefined, time: number): boolean {
  if (crowdOf(head) !== undefined) return true
  for (let entry = head ?? null; entry !== null; entry = entry.next) {
    if (entry.version > time || entry.stamp > time) return true
  }
  return false
}

/** The latest reset of a field that an operation is dated before: it is ended by it (SPEC E18). */
function resetAbove (
  head: Entry | undefined,
  floor: Floor,
  { key, version }: Write,
  operations: readonly Operation[]
): number {
  let latest = 0
  for (const { field } of operations) {
    const dropped = version > floor.newest ? 0 : lastDropped(floor, key, field)
    const reset = latestReset(head, field, dropped)
    if (endsOperation(reset, version)) latest = Math.max(latest, reset)
  }
  return latest
}

/**
 * The latest tombstone of the record that was dropped, where an add is dated before it: it may be
 * a copy of one that was taken back, and nothing else remembers the removal (SPEC E9). Tombstones
 * that are dropped are so old that hardly an add which its writer still waits for is older.
 */
function buriedAbove (floor: Floor, { key, version, operations = [] }: Write): number {
  if (!operations.some(({ kind }) => kind === 'add')) return 0
  const dropped = lastBuried(floor, key)
  return dropped >= version ? dropped : 0
}

/**
 * The latest add that a removal would take back although it is dated later. The removal may be a
 * copy of one that was taken before the add was made (SPEC E9). Its writer, while it waits, dates
 * it anew, and it takes back what it had seen.
 */
function addsAbove (head: Entry | undefined, { version, operations, entered }: Write): number {
  let latest = 0
  for (const each of operations ?? []) {
    if (each.kind !== 'remove') continue
    for (const claim of claimsMetBy(head, each)) {
      if (
        claim.kind === 'add' && claim.epoch > version &&
        (entered === undefined || !isLaterCall(claim, entered))
      ) latest = Math.max(latest, claim.epoch)
    }
  }
  return latest
}

function takesFrom (
  entry: Entry,
  write: Write,
  touches: (name: string) => boolean
): boolean {
  if (entry.isOlderThan(write.version, write.stamp) || isOf(entry, write)) return false
  return entry.clears || entry.shape.names.some(touches)
}

/**
 * Whether the entry is the write itself, taken before. Two processes whose clocks follow the same
 * date may give their writes the same one: so the content counts as well. An entry that has lost a
 * field since does not pass for the write, and need not: what took the field stands above both.
 */
function isOf ({ version, stamp, clears, extra, row }: Entry, write: Write): boolean {
  return version === write.version && stamp === write.stamp && clears === isClearing(write) &&
    (extra?.expires ?? 0) === (write.expires ?? 0) && row.bytes === write.row.bytes &&
    row.shape.text === write.row.shape.text
}

/**
 * The version that a reset has to exceed because of these claims: the epochs that it would not end,
 * and the version of their entry. So a reset is dated after every operation that it had seen.
 */
function claimsAbove (
  entry: Entry,
  { version }: Write,
  touches: (name: string) => boolean
): number {
  const touched = claimsOf(entry).filter(claim => touches(claim.field))
  const kept = touched.map(claim => isAggregate(claim) ? claim.last : claim.epoch)
    .filter(date => date >= version)
  return Math.max(
    0,
    ...kept,
    ...touched.length > 0 && entry.version > version ? [entry.version] : []
  )
}
