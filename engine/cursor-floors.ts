/**
 * Cursors and the GC horizon: whether a reader can continue, which tombstones it skips (SPEC C15),
 * and which incarnations of its cursor were replaced by a writer summary (SPEC E30).
 */
import { covers, writerSummariesIn, join, meet, type StateVector } from './base/state-vector.js'
import { isStart, mayLackDeletes, type Cursor } from './cursor.js'
import { membersOf, expandWriterSummaries, withoutMembers } from './garbage/eras.js'
import { canPatch, type HorizonBounds, type SeenAbove } from './garbage/floor.js'
import { FIRST_IMPORT_CLOCK } from './log/imported-tombstones.js'

/**
 * Adapts a cursor to the GC horizon, replacing summarized incarnations by their writer summaries.
 * @returns null if the reader has to start over
 */
export function alignWithHorizon ({ known, horizon }: SeenAbove, cursor: Cursor): Cursor | null {
  if (mayLackDeletes(cursor)) return null
  if (horizon.below.size === 0) return cursor
  const passed = join(cursor.seen, cursor.retired)
  const { eras, below } = horizon
  const skippable = join(join(passed, horizonOfReader(known, cursor)), importsIn(below))
  if (canPatch(horizon, skippable)) return cursor
  if (!canPatch(horizon, expandWriterSummaries(eras, join(skippable, importsIn(membersOf(eras)))))) return null
  // A writer summary does not record which of its members were read and which were skipped.
  const skipped = cursor.horizon.size === 0
    ? cursor.horizon
    : beyond(meet(cursor.horizon, membersOf(eras)), expandWriterSummaries(eras, passed))
  return {
    ...cursor,
    ...originAfter(skipped, known, cursor),
    seen: withoutMembers(eras, cursor.seen),
    horizon: withoutMembers(eras, cursor.horizon),
    retired: join(withoutMembers(eras, cursor.retired), writerSummariesIn(below))
  }
}

/**
 * Tombstones below this vector existed before the reader began. The reader never receives what they
 * hide, so it misses nothing if they are purged.
 */
export function horizonOfReader (known: StateVector, cursor: Cursor): StateVector {
  return isStart(cursor) ? known : cursor.horizon
}

/** The origin of the next cursor. Only the first generation has one. */
export function originOf ({ known, horizon }: SeenAbove, cursor: Cursor): Pick<Cursor, 'origin'> {
  const unseen = beyond(beyond(horizon.below, cursor.seen), cursor.retired)
  return originAfter(beyond(unseen, importsIn(unseen)), known, cursor)
}

/** The dots of imported tombstones. They hide nothing that was delivered from this shard. */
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
  const began = origin?.began ?? new Map(horizonOfReader(known, cursor))
  return { origin: { began, skipped: join(origin?.skipped ?? skipped, skipped) } }
}

function beyond (vector: StateVector, other: StateVector): StateVector {
  if (vector.size === 0) return vector
  return new Map([...vector].filter(([id, end]) => end > (other.get(id) ?? 0)))
}

/**
 * Shortens a read dependency by removing the incarnations that writer summaries cover. Without
 * this, joined cursors would keep every incarnation that they ever named.
 */
export function withShortReadDependency (cursor: Cursor, { eras, below }: HorizonBounds): Cursor {
  if (eras.length === 0 || !covers(cursor.readDependency, writerSummariesIn(below))) return cursor
  return { ...cursor, readDependency: withoutMembers(eras, cursor.readDependency) }
}
