/**
 * How a cursor stands to the floor of its shard: whether its reader can go on, which tombstones it
 * passes over (SPEC C15), and which of its incarnations have become an era (SPEC E30).
 */
import { covers, erasIn, join, meet, type StateVector } from './base/state-vector.js'
import { isStart, mayLackDeletes, type Cursor } from './cursor.js'
import { membersOf, spelledOut, withoutMembers } from './garbage/eras.js'
import { canPatch, type FloorMarks, type SeenAbove } from './garbage/floor.js'
import { FIRST_IMPORT_CLOCK } from './log/imported-tombstones.js'

/**
 * The cursor, with the eras of the shard in the place of their members.
 * @returns null where its reader has to start over
 */
export function onFloor ({ known, floor }: SeenAbove, cursor: Cursor): Cursor | null {
  if (mayLackDeletes(cursor)) return null
  if (floor.below.size === 0) return cursor
  const passed = join(cursor.seen, cursor.retired)
  const { eras, below } = floor
  const needless = join(join(passed, floorOfReader(known, cursor)), importsIn(below))
  if (canPatch(floor, needless)) return cursor
  if (!canPatch(floor, spelledOut(eras, join(needless, importsIn(membersOf(eras)))))) return null
  // An era does not tell which of its members were read, and which were passed over.
  const skipped = cursor.floor.size === 0
    ? cursor.floor
    : beyond(meet(cursor.floor, membersOf(eras)), spelledOut(eras, passed))
  return {
    ...cursor,
    ...originAfter(skipped, known, cursor),
    seen: withoutMembers(eras, cursor.seen),
    floor: withoutMembers(eras, cursor.floor),
    retired: join(withoutMembers(eras, cursor.retired), erasIn(below))
  }
}

/**
 * Tombstones below it were known when this reader began: it is given nothing that they hide, and
 * lacks nothing once they are dropped.
 */
export function floorOfReader (known: StateVector, cursor: Cursor): StateVector {
  return isStart(cursor) ? known : cursor.floor
}

/** The origin of the next cursor. Only the first generation has one. */
export function originOf ({ known, floor }: SeenAbove, cursor: Cursor): Pick<Cursor, 'origin'> {
  const unseen = beyond(beyond(floor.below, cursor.seen), cursor.retired)
  return originAfter(beyond(unseen, importsIn(unseen)), known, cursor)
}

/** The dots of imported tombstones: they hide nothing that a reader of this shard was given. */
function importsIn (vector: StateVector): StateVector {
  return new Map([...vector].filter(([, end]) => end > FIRST_IMPORT_CLOCK))
}

function originAfter (
  skipped: StateVector,
  known: StateVector,
  cursor: Cursor
): Pick<Cursor, 'origin'> {
  const { origin, generation } = cursor
  if (generation > 0) return {}
  if (skipped.size === 0) return origin === undefined ? {} : { origin }
  const began = origin?.began ?? new Map(floorOfReader(known, cursor))
  return { origin: { began, skipped: join(origin?.skipped ?? skipped, skipped) } }
}

function beyond (vector: StateVector, other: StateVector): StateVector {
  if (vector.size === 0) return vector
  return new Map([...vector].filter(([id, end]) => end > (other.get(id) ?? 0)))
}

/** A join of cursors keeps all that their witnesses ever named. This takes out what eras say. */
export function withShortWitness (cursor: Cursor, { eras, below }: FloorMarks): Cursor {
  if (eras.length === 0 || !covers(cursor.witness, erasIn(below))) return cursor
  return { ...cursor, witness: withoutMembers(eras, cursor.witness) }
}
