/**
 * Cursors: how far a consumer has read a shard. A cursor is opaque to users, and valid on every
 * replica.
 *
 *   seen              every entry below this vector was delivered, or is superseded by one that
 *                     was or will be
 *   read dependency   everything that the replicas which answered so far had seen. They decided
 *                     which entries are superseded, so only a replica that has seen as much may
 *                     answer next. One that is behind returns nothing rather than old data
 *   round             where the current pass to the end of the log began (see Round)
 *   origin            where the reader began, if it has skipped purged tombstones (see Origin)
 *
 * A cursor promises that, in the state which its read dependency names, every record without a live
 * entry above `seen` was delivered whole. At the end of the log the two vectors are equal, except
 * that only the read dependency still lists retired incarnations.
 *
 * Joining two cursors takes the whole `seen` that is further on, and joins the read dependencies.
 * Joining `seen` clock by clock would promise too much: one reader may have received field x of a
 * record and the other field y, but neither both. A reader starts over, in a new generation, only
 * if everything that it had seen is permanently lost. A later generation always wins a join.
 *
 * Within a generation, the cursor of the member with the later term wins, even if the other is
 * further on. That happens only after a partition. A target that compares tokens has then ignored
 * the other member, so whatever only that member delivered has to be delivered again (SPEC C38). If
 * members took over the cursor on both sides, neither wins: see `reconcile`.
 */
import { ByteReader, ByteWriter } from './base/bytes.js'
import { checksum32 } from './base/hash.js'
import { compareHeights, covers, decodeStateVector, EMPTY_VECTOR as NONE, encodeStateVector,
  heightsOf, join, meet, sameVector, type StateVector } from './base/state-vector.js'
import { messageOf } from './base/thrown.js'
import { CursorError } from './errors.js'
import type { Limits } from './limits.js'

/*
 * Ancestry: which group members a committed cursor descends from (SPEC C38).
 *
 * During a partition, a member may deliver an old state of a key under a higher term than the one
 * under which the other side delivered the new state. In that case neither cursor can be kept. The
 * terms alone do not reveal it, because an ordinary old cursor has a lower term too. So the cursor
 * records, like a version vector, the last term under which a member took it over from each
 * replica.
 */

/** More replicas than this seldom serve a shard during one partition. */
const MAX_REPLICAS = 6

/** The id of an unknown replica. It is larger than any incarnation. */
const UNKNOWN_REPLICA = 2 ** 32

interface Ancestry {
  /** Terms below this one are not tracked, and count as ancestors. */
  readonly since: number
  /** The last term, by the incarnation of the replica. */
  readonly terms: StateVector
}

export function withMember (
  earlier: Ancestry | undefined,
  replica: number,
  term: number
): Ancestry {
  return joinAncestries(earlier, {
    since: earlier?.since ?? term,
    terms: new Map([[replica, term]])
  })
}

/**
 * The ancestry of a member that read on the other side of a partition, and so descends from no
 * member on this side.
 */
export function unrelatedAncestry ({ since }: Ancestry, term: number): Ancestry {
  return { since, terms: new Map([[UNKNOWN_REPLICA, term]]) }
}

/** Commutative, associative and idempotent. */
function joinAncestries (a: Ancestry | undefined, b: Ancestry): Ancestry {
  if (a === undefined || a === b) return b
  const terms = join(a.terms, b.terms)
  const dropped = terms.size > MAX_REPLICAS
    ? [...terms.values()].sort((x, y) => y - x)[MAX_REPLICAS] as number
    : -1
  const since = Math.max(a.since, b.since, dropped + 1)
  for (const [replica, term] of terms) if (term < since) terms.delete(replica)
  return { since, terms }
}

/** Whether `later` does not descend from the last member of `earlier`. */
function hasBypassed (later: Ancestry, earlier: Ancestry): boolean {
  const last = Math.max(0, ...earlier.terms.values())
  if (last < later.since || later.terms.values().some(term => term === last)) return false
  return !earlier.terms.entries().some(([replica, term]) =>
    term === last && (later.terms.get(replica) ?? 0) >= term
  )
}

/**
 * A round is one pass of a reader from the end of the log to its next end. The first page fixes how
 * far the round goes. A record delivered in the round included everything below `until`, so its
 * other entries below `until` add nothing, and it is not delivered again for them.
 */
export interface Round {
  /** Everything below this vector had been seen when the round began. */
  readonly since: StateVector
  /** Everything that the replica of the first page had seen. */
  readonly until: StateVector
  /**
   * The state of the rotation (changes.ts), usually empty. It is stored as a vector so that
   * every build can decode it.
   */
  readonly rotation: StateVector
}

/**
 * A reader that begins without a cursor skips purged tombstones. That is safe only if no reader of
 * its group began before those tombstones, which shows when their cursors are joined (SPEC C15).
 */
export interface Origin {
  /** What all of these readers had in common when they began. */
  readonly began: StateVector
  /** Every tombstone that any of them skipped lies below this vector. */
  readonly skipped: StateVector
}

export interface Cursor {
  readonly shard: number
  /**
   * Increases each time the reader starts over. After the consumer group was forgotten, it counts
   * up from the timestamp of that.
   */
  readonly generation: number
  readonly seen: StateVector
  readonly readDependency: StateVector
  /**
   * Tombstones below this vector existed before the reader began, so it never receives what they
   * hide. Empty once the reader has reached the end.
   */
  readonly horizon: StateVector
  /**
   * Incarnations that were retired when the reader last read to the end. It has seen their entries
   * too.
   */
  readonly retired: StateVector
  /** Absent at the end of the log, where no round is in progress. */
  readonly round?: Round
  /** Absent if no tombstone was skipped, and after the first generation. */
  readonly origin?: Origin
  /** Its consumer group was forgotten, and nothing was committed under that name since. */
  readonly isForgotten?: true
  /** The group was forgotten because it had expired, not because an operator asked for it. */
  readonly isExpired?: true
  /**
   * Marks a restart that an operator asked for. Any other restart after the first generation means
   * that the group may have missed deletes.
   */
  readonly isReplay?: true
  /**
   * A time, in version units, at which the consumer group was in use. Replicas set it on a few of
   * the committed cursors, and never send it to consumers
   * (replication/maintenance/consumer-groups.ts).
   */
  readonly usedAt?: number
  /**
   * When the consumer group was last paused (odd) or resumed (even), in version units. Replicas set
   * it on one cursor of each placement group, and never send it to consumers.
   */
  readonly switchedAt?: number
  /** The term of the member that took over or committed this position. Only replicas see it. */
  readonly term?: number
  /** The members that led to this position. Only with `term`, and only replicas see it. */
  readonly ancestry?: Ancestry
  /**
   * The latest term under which a member has used the shard's slice. Replicas put it on the cursor
   * of the slice's first shard, and only they see it (pubsub/server/group-cursors.ts).
   */
  readonly latestTerm?: number
}

type Position = Pick<Cursor, 'seen' | 'retired'>

const WITHOUT_ROUND = 2
const WITH_ROUND = 3
const FORGOTTEN = 4
const WITH_ORIGIN = 5
const WITH_BOTH = 6
const FORMATS: readonly number[] = [WITHOUT_ROUND, WITH_ROUND, FORGOTTEN, WITH_ORIGIN, WITH_BOTH]
/** Flags that can be added to any format except FORGOTTEN. */
const WITH_USED_AT = 8
const WITH_SWITCHED_AT = 16
const REPLAY = 32
const WITH_TERM = 64
/** A flag that can be added to any format. */
const WITH_LATEST_TERM = 128
const EXPIRED = FORGOTTEN + REPLAY
const NO_BYTES = new Uint8Array(0)
export const ROTATION_PAGES = 1

/** A cursor that has read nothing. */
export function startOf (shard: number, generation = 0): Cursor {
  return { shard, generation, seen: NONE, readDependency: NONE, horizon: NONE, retired: NONE }
}

/**
 * The marker that replaces the cursor of a forgotten consumer group. Its generation is the
 * timestamp of the removal, which is far above any count of restarts. It therefore supersedes every
 * earlier cursor on every replica, and no later one. A new reader under the same name begins from
 * it.
 * @param version the time of the removal, in version units
 */
export function forgottenAt (shard: number, version: number): Cursor {
  return { ...startOf(shard, version), isForgotten: true }
}

/**
 * Moves a reader to the start of a generation that another member of its group has begun. This
 * reader itself has missed nothing, so it gets no reset. It keeps its read dependency, so no
 * replica that has seen less will answer it, and the tombstones that it has seen may be purged.
 */
export function followStart (reader: Cursor, generation: number): Cursor {
  const { shard, readDependency, seen, retired, horizon } = reader
  return {
    ...startOf(shard, generation),
    readDependency,
    horizon: join(join(seen, retired), horizon)
  }
}

/**
 * The same position in another generation. After the first generation, the origin is kept only if
 * it still has to cause a reset.
 */
export function inGeneration (cursor: Cursor, generation: number): Cursor {
  const { origin: _, ...rest } = cursor
  return { ...generation === 0 || mayLackDeletes(cursor) ? cursor : rest, generation }
}

/**
 * A position from which everything is delivered that either reader still lacks. After a partition,
 * neither of two positions may cover the other.
 */
export function beforeBoth (a: Cursor, b: Cursor): Cursor {
  const [earlier, later] = comparePositions(a, b) < 0 ? [a, b] : [b, a]
  const seen = meet(earlier.seen, join(later.seen, later.retired))
  if (sameVector(seen, earlier.seen)) return earlier
  const { round: _, ...rest } = earlier
  return { ...rest, seen }
}

/** Whether nothing was read with the cursor yet. */
export function isStart ({ seen, readDependency, retired }: Cursor): boolean {
  return seen.size === 0 && readDependency.size === 0 && retired.size === 0
}

/** Whether the consumer group may have received records whose deletes were then skipped. */
export function mayLackDeletes ({ origin }: Cursor): boolean {
  return origin !== undefined && !covers(origin.began, origin.skipped)
}

/**
 * Commutative, associative and idempotent, so replicas that receive the same cursors in any order
 * end up with the same one.
 */
export function joinCursors (a: Cursor, b: Cursor): Cursor {
  if (a.shard !== b.shard) {
    throw new CursorError(`cursors of shards ${a.shard} and ${b.shard} cannot be joined`)
  }
  const latestTerm = Math.max(a.latestTerm ?? 0, b.latestTerm ?? 0)
  const joined = latestTerm === 0 ? joinPositions(a, b) : { ...joinPositions(a, b), latestTerm }
  const switchedAt = Math.max(a.switchedAt ?? 0, b.switchedAt ?? 0)
  // A pause or resume survives restarts. Only forgetting the group ends it, since that gives a
  // greater generation.
  const isSwitched = switchedAt > joined.generation && joined.isForgotten !== true
  return isSwitched ? { ...joined, switchedAt } : joined
}

/**
 * Joins two cursors, unless the later one does not descend from the last member of the other. That
 * member may have delivered old states under greater tokens, so the group goes back to what both
 * had read, in a new generation. The result descends from both cursors, so this happens only once.
 */
export function reconcile (a: Cursor, b: Cursor): Cursor {
  const joined = joinCursors(a, b)
  if (a.ancestry === undefined || b.ancestry === undefined) return joined
  const order = a.generation - b.generation || (a.term ?? 0) - (b.term ?? 0)
  const [later, earlier] = order > 0 ? [a.ancestry, b.ancestry] : [b.ancestry, a.ancestry]
  if (order === 0 || !hasBypassed(later, earlier)) return joined
  const { round: _, ...kept } = joined
  const { seen, retired, readDependency } = beforeBoth(a, b)
  return inGeneration({
    ...kept,
    seen,
    retired,
    readDependency: join(joined.readDependency, readDependency),
    term: Math.max(a.term ?? 0, b.term ?? 0),
    ancestry: joinAncestries(later, earlier)
  }, joined.generation + 1)
}

function joinPositions (a: Cursor, b: Cursor): Cursor {
  if (a.generation !== b.generation) return a.generation > b.generation ? a : b
  if (a.isForgotten !== b.isForgotten) return a.isForgotten === true ? b : a
  if (a.isForgotten === true) return a.isExpired === true ? a : b
  const usedAt = Math.max(a.usedAt ?? 0, b.usedAt ?? 0)
  return usedAt === 0 ? joinReaders(a, b) : { ...joinReaders(a, b), usedAt }
}

/** The cursor as consumers see it, without the fields that only replicas use. */
export function withoutReplicaState (cursor: Cursor): Cursor {
  const { usedAt, switchedAt, term, ancestry: _, latestTerm, ...rest } = cursor
  return (usedAt ?? switchedAt ?? term ?? latestTerm) === undefined ? cursor : rest
}

function joinReaders (a: Cursor, b: Cursor): Cursor {
  const order = (a.term ?? 0) - (b.term ?? 0) || comparePositions(a, b)
  const readDependency = join(a.readDependency, b.readDependency)
  if (isStart(a) && isStart(b)) return a.isReplay === true ? a : b
  if (isStart(a) || isStart(b)) return isStart(a) ? b : a
  // The readers may have begun at different times, and each skips only tombstones from before its
  // own start.
  const horizon = meet(a.horizon, b.horizon)
  const origin = joinOrigins(a, b)
  const ancestry = a.term === b.term ? joinedAncestry(a, b) : {}
  if (order !== 0) return { ...order > 0 ? a : b, readDependency, horizon, ...origin, ...ancestry }
  const rounds = [a.round, b.round].filter(round => round !== undefined)
  const [round] = rounds.sort(compareRounds)
  return {
    ...a,
    readDependency,
    horizon,
    ...origin,
    ...ancestry,
    ...round === undefined ? {} : { round }
  }
}

function joinedAncestry (a: Cursor, b: Cursor): Pick<Cursor, 'ancestry'> {
  const ancestry = b.ancestry === undefined
    ? a.ancestry
    : joinAncestries(a.ancestry, b.ancestry)
  return ancestry === undefined ? {} : { ancestry }
}

/** A cursor without an origin knows where it began (`horizon`) only until it reaches the end. */
function joinOrigins (a: Cursor, b: Cursor): Pick<Cursor, 'origin'> {
  if (a.origin === undefined && b.origin === undefined) return {}
  const began = meet(a.origin?.began ?? a.horizon, b.origin?.began ?? b.horizon)
  return { origin: { began, skipped: join(a.origin?.skipped ?? NONE, b.origin?.skipped ?? NONE) } }
}

/**
 * Prefers the round whose rotation is further on, because a rotation must not go back. Beyond that
 * any total order works: a round lists records that were already delivered, and what one reader of
 * the group received need not go to the other.
 */
function compareRounds (a: Round, b: Round): number {
  return (b.rotation.get(ROTATION_PAGES) ?? 0) - (a.rotation.get(ROTATION_PAGES) ?? 0) ||
    Buffer.compare(encodeStateVector(a.since), encodeStateVector(b.since)) ||
    Buffer.compare(encodeStateVector(a.until), encodeStateVector(b.until)) ||
    Buffer.compare(encodeStateVector(a.rotation), encodeStateVector(b.rotation))
}

/**
 * A total order of positions: by their writer summaries, then by the number of entries below them
 * (including those of retired incarnations), then by their encodings. Reading only moves a cursor
 * up in this order, so a join never takes a reader back behind a cursor that it committed itself.
 * @returns above 0 if `a` is further on, and 0 if they are the same
 */
export function comparePositions (a: Position, b: Position): number {
  return compareHeights(heightsOf(a.retired), heightsOf(b.retired)) ||
    entriesBelow(join(a.seen, a.retired)) - entriesBelow(join(b.seen, b.retired)) ||
    entriesBelow(a.retired) - entriesBelow(b.retired) ||
    Buffer.compare(encodeStateVector(a.seen), encodeStateVector(b.seen)) ||
    Buffer.compare(encodeStateVector(a.retired), encodeStateVector(b.retired))
}

/** How many entries a vector covers. */
export function entriesBelow (sv: StateVector): number {
  let entries = 0
  for (const clock of sv.values()) entries += clock
  return entries
}

/**
 * Encodes a cursor. The encoding is canonical, and the format byte says which parts are present.
 *
 *   cursor   format, shard, generation, seen, read dependency (empty if equal to seen),
 *            GC horizon, retired, round, origin, timestamps, terms, ancestry, checksum
 *   round    since, until (empty if equal to the read dependency), rotation
 *   origin   began, skipped
 *
 * The marker of a forgotten group has only its generation and latest term.
 */
export function encodeCursor (cursor: Cursor): Uint8Array {
  const { origin, isForgotten, usedAt, switchedAt, term, latestTerm } = cursor
  const body = ByteWriter.begin()
  const flags = (usedAt === undefined ? 0 : WITH_USED_AT) +
    (switchedAt === undefined ? 0 : WITH_SWITCHED_AT) +
    (cursor.isReplay === true && isStart(cursor) ? REPLAY : 0) +
    (term === undefined ? 0 : WITH_TERM) + (latestTerm === undefined ? 0 : WITH_LATEST_TERM)
  body.byte(formatOf(cursor) + flags)
  body.count(cursor.shard)
  body.count(cursor.generation)
  if (isForgotten !== true) writeVectors(body, cursor)
  if (origin !== undefined) {
    body.bytes(encodeStateVector(origin.began))
    body.bytes(encodeStateVector(origin.skipped))
  }
  for (const count of [usedAt, switchedAt, term, latestTerm]) {
    if (count !== undefined) body.count(count)
  }
  if (term !== undefined) {
    body.count(cursor.ancestry?.since ?? 0)
    if (cursor.ancestry !== undefined) body.bytes(encodeStateVector(cursor.ancestry.terms))
  }
  const parts = body.end()
  const writer = ByteWriter.begin()
  writer.bare(parts)
  writer.count(checksum32(parts))
  return writer.end()
}

function formatOf ({ round, origin, isForgotten, isExpired }: Cursor): number {
  if (isForgotten === true) return isExpired === true ? EXPIRED : FORGOTTEN
  if (origin === undefined) return round === undefined ? WITHOUT_ROUND : WITH_ROUND
  return round === undefined ? WITH_ORIGIN : WITH_BOTH
}

function writeVectors (
  body: ByteWriter,
  { seen, readDependency, horizon, retired, round }: Cursor
): void {
  body.bytes(encodeStateVector(seen))
  body.bytes(sameVector(seen, readDependency) ? NO_BYTES : encodeStateVector(readDependency))
  for (const vector of [horizon, retired]) {
    body.bytes(vector.size === 0 ? NO_BYTES : encodeStateVector(vector))
  }
  if (round !== undefined) {
    body.bytes(encodeStateVector(round.since))
    body.bytes(sameVector(round.until, readDependency) ? NO_BYTES : encodeStateVector(round.until))
    body.bytes(encodeStateVector(round.rotation))
  }
}

/** @throws CursorError if the bytes are damaged, of an unknown format, or of another shard */
export function decodeCursor (bytes: Uint8Array, shard: number, limits: Limits): Cursor {
  const reader = new ByteReader(bytes)
  let cursor: Cursor
  try {
    const first = reader.byte()
    const format = first &
      ~(WITH_USED_AT | WITH_SWITCHED_AT | REPLAY | WITH_TERM | WITH_LATEST_TERM)
    const hasOtherFlags = format === FORGOTTEN &&
      (first & (WITH_USED_AT | WITH_SWITCHED_AT | WITH_TERM)) !== 0
    if (!FORMATS.includes(format) || hasOtherFlags) {
      throw new CursorError(
        `cursor format ${first} is unknown (this release reads ${FORMATS.join()}). If a ` +
          'newer release wrote it, upgrade this program'
      )
    }
    const ofShard = reader.count()
    const generation = reader.count()
    cursor = format === FORGOTTEN
      ? forgottenAt(ofShard, generation)
      : readVectors(reader, ofShard, generation, limits)
    if (format === WITH_ROUND || format === WITH_BOTH) {
      cursor = { ...cursor, round: readRound(reader, cursor.readDependency, limits) }
    }
    if (format === WITH_ORIGIN || format === WITH_BOTH) {
      cursor = { ...cursor, origin: readOrigin(reader, limits) }
    }
    if ((first & ~WITH_LATEST_TERM) === EXPIRED) cursor = { ...cursor, isExpired: true }
    else if ((first & REPLAY) !== 0) cursor = { ...cursor, isReplay: true }
    if ((first & WITH_USED_AT) !== 0) cursor = { ...cursor, usedAt: reader.count() }
    if ((first & WITH_SWITCHED_AT) !== 0) cursor = { ...cursor, switchedAt: reader.count() }
    if ((first & WITH_TERM) !== 0) cursor = { ...cursor, term: reader.count() }
    if ((first & WITH_LATEST_TERM) !== 0) cursor = { ...cursor, latestTerm: reader.count() }
    const since = (first & WITH_TERM) === 0 ? 0 : reader.count()
    if (since > 0) {
      cursor = { ...cursor, ancestry: { since, terms: decodeStateVector(reader.bytes(), limits) } }
    }
    const body = bytes.subarray(0, bytes.length - reader.left)
    if (reader.count() !== checksum32(body) || reader.left > 0) {
      throw new CursorError('cursor is damaged: its checksum does not match')
    }
  } catch (error) {
    if (error instanceof CursorError) throw error
    throw new CursorError(
      `cursor is damaged: ${messageOf(error)}`
    )
  }
  if (cursor.shard !== shard) {
    throw new CursorError(`cursor belongs to shard ${cursor.shard}, not ${shard}`)
  }
  return cursor
}

function readVectors (
  reader: ByteReader,
  shard: number,
  generation: number,
  limits: Limits
): Cursor {
  const seen = decodeStateVector(reader.bytes(), limits)
  const readDependency = readVectorOr(seen, reader, limits)
  const horizon = readVectorOr(NONE, reader, limits)
  return {
    shard,
    generation,
    seen,
    readDependency,
    horizon,
    retired: readVectorOr(NONE, reader, limits)
  }
}

/** @param usual the vector that an empty byte string stands for */
function readVectorOr (usual: StateVector, reader: ByteReader, limits: Limits): StateVector {
  const { bytes, from, to } = reader.chunk()
  return from === to ? usual : decodeStateVector(bytes.subarray(from, to), limits)
}

function readRound (reader: ByteReader, readDependency: StateVector, limits: Limits): Round {
  const since = decodeStateVector(reader.bytes(), limits)
  const until = readVectorOr(readDependency, reader, limits)
  return { since, until, rotation: decodeStateVector(reader.bytes(), limits) }
}

function readOrigin (reader: ByteReader, limits: Limits): Origin {
  const began = decodeStateVector(reader.bytes(), limits)
  return { began, skipped: decodeStateVector(reader.bytes(), limits) }
}
