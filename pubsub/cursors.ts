/**
 * Positions as programs see them: cursor strings, the option `from` and how it becomes cursors, and
 * the tokens that order deliveries.
 */
import { ByteReader, ByteWriter } from '../engine/base/bytes.js'
import { chunksOf, groupedBy } from '../engine/base/collections.js'
import { checksum32, hash32 } from '../engine/base/hash.js'
import { covers } from '../engine/base/state-vector.js'
import { describe } from '../engine/checks/arguments.js'
import { comparePositions, decodeCursor, encodeCursor, inGeneration, isStart, joinCursors,
  mayLackDeletes, type Cursor } from '../engine/cursor.js'
import { ConfigError, CursorError, EnvelopeError, UnavailableError } from '../engine/errors.js'
import type { Limits } from '../engine/limits.js'
import { inheritCursors } from '../engine/split.js'
import { eachInSteps, type Steps } from '../engine/time-slices.js'
import { doublingsOf, firstShards, Topology } from '../engine/topology/topology.js'
import type { ReadContext } from './context.js'
import type { ReadReply, RequestBody } from './protocol/requests.js'

/**
 * Returns the cursor in a generation in which committing it replaces the stored one. A join keeps
 * the more advanced cursor, so a group can move back only in a new generation.
 */
export function replacingCursor (cursor: Cursor, stored: Cursor | undefined): Cursor {
  if (stored === undefined || stored.generation < cursor.generation) return cursor
  // A join also keeps the lower GC horizon, and the deletes between the two would reset the reader.
  const lowersHorizon = !isStart(stored) && !covers(stored.horizon, cursor.horizon)
  const wouldStay = comparePositions(stored, cursor) > 0 || mayLackDeletes(stored) ||
    lowersHorizon || (isStart(cursor) && !isStart(stored))
  return inGeneration(cursor, stored.generation + Number(wouldStay))
}

/*
 * Cursors as programs store them: strings that fit into JSON and into a column (SPEC C22). One
 * string holds the cursors of any number of shards, so a program can store one string or a row per
 * shard.
 *
 *   text    "mp1." base64url(body, checksum of the body)
 *   body    hash of the cache's name, its number of shards, list of (shard, cursor), history?
 *
 * A string from before a split or merge is valid for the child shards (SPEC R64). The number of
 * shards is the one that the cache was created with. An empty history is left out.
 *
 * The string does not name the cluster. Another cluster has not seen what the cursors cover, so its
 * shards are read again (SPEC C12). That is correct for a cache that was moved there.
 */

const PREFIX = 'mp1.'
const OF_ANY_RELEASE = /^mp\d+\./
/** Decoding a cursor takes as long as visiting this many entries. */
const ITEMS_PER_CURSOR = 4

export type ShardCursor = readonly [shard: number, cursor: Uint8Array]

/** The cache that cursors are valid for. */
export interface CursorHome {
  readonly cache: string
  readonly topology: Topology
}

export function textOfCursors (home: CursorHome, cursors: readonly ShardCursor[]): string {
  const writer = ByteWriter.begin()
  writer.count(hash32(home.cache))
  writer.count(firstShards(home.topology.shape))
  writer.list(cursors, ([shard, cursor]) => {
    writer.count(shard)
    writer.bytes(cursor)
  })
  if (home.topology.history !== '') writer.text(home.topology.history)
  const body = writer.end()
  const checksum = Buffer.alloc(4)
  checksum.writeUInt32BE(checksum32(body))
  return PREFIX + Buffer.concat([body, checksum]).toString('base64url')
}

/** Whether the string is meant as a cursor. It may still be damaged. */
function looksLikeCursor (text: string): boolean {
  return OF_ANY_RELEASE.test(text.trimStart())
}

/**
 * Joins the cursors of all strings, separately for each shard number. Parents keep their own
 * numbers.
 * @param only the wanted shards. Only their cursors and their parents' are decoded. Default: all
 * @throws CursorError if a string is damaged, or from a newer release or another cache;
 *   UnavailableError if it is from after a split that this process does not know of yet
 */
export function* joinByNumber (
  texts: readonly string[],
  home: CursorHome,
  limits: Limits,
  only?: ReadonlySet<number>
): Steps<Map<number, Uint8Array>> {
  const joined = new Map<number, Uint8Array>()
  function* all (): Generator<ShardCursor> {
    for (const text of texts) yield* cursorsIn(text.trim(), home)
  }
  const { topology } = home
  const isWanted = (shard: number): boolean =>
    only === undefined || topology.childrenOf(shard).some(child => only.has(child))
  yield* eachInSteps(all(), limits, ([shard, bytes]) => {
    if (shard >= topology.numbers) {
      throw new UnavailableError(
        `a cursor dates from after a split or merge of ${home.cache} that most reachable ` +
          'nodes have not applied. Try again. If the cache was recreated, repeat the split or ' +
          'merge'
      )
    }
    if (!isWanted(shard)) return
    const [cursor, other] = [decodeCursor(bytes, shard, limits), joined.get(shard)]
    joined.set(
      shard,
      other ? encodeCursor(joinCursors(cursor, decodeCursor(other, shard, limits))) : bytes
    )
  }, ([shard]) => only?.has(shard) === false ? 1 : ITEMS_PER_CURSOR)
  return joined
}

/**
 * Like joinByNumber, but resolves parents into the current shards. The strings must come from one
 * reader, whose cursor in a child shard is always ahead of its cursors in the parents.
 * @throws the errors of joinByNumber
 */
export function* joinTexts (
  texts: readonly string[],
  home: CursorHome,
  limits: Limits
): Steps<Map<number, Uint8Array>> {
  const [joined, { topology }] = [yield* joinByNumber(texts, home, limits), home]
  const isToInherit = [...joined.keys()].some(shard => topology.isParent(shard))
  const families = isToInherit ? groupedBy([...joined], ([shard]) => topology.firstOf(shard)) : []
  yield* eachInSteps(families, limits, ([, family]) => {
    for (const [shard] of family) joined.delete(shard)
    const children = inheritCursors(
      family.map(([it, bytes]) => decodeCursor(bytes, it, limits)),
      topology
    )
    for (const it of children) joined.set(it.shard, encodeCursor(it))
  }, ([, family]) => family.length * ITEMS_PER_CURSOR)
  return joined
}

function* cursorsIn (text: string, { cache, topology }: CursorHome): Generator<ShardCursor> {
  const shards = firstShards(topology.shape)
  const refused = (why: string): CursorError => new CursorError(`cursor ${describe(text)} ${why}`)
  if (!text.startsWith(PREFIX)) {
    throw refused('was created by a newer release. Upgrade this program')
  }
  const bytes = Buffer.from(text.slice(PREFIX.length), 'base64url')
  const body = bytes.subarray(0, -4)
  if (body.length === 0 || bytes.readUInt32BE(body.length) !== checksum32(body)) {
    throw refused(
      `of ${text.length} characters is damaged. Check whether it was truncated when it was ` +
        'stored'
    )
  }
  const reader = new ByteReader(body)
  if (reader.count() !== hash32(cache)) throw refused(`belongs to a cache other than ${cache}`)
  const theirs = reader.count()
  if (theirs !== shards) {
    throw refused(
      `was created for ${theirs} shards, but ${cache} now has ${shards}. Empty your copy of ` +
        'the records, and start again with from: []'
    )
  }
  for (let left = reader.count(); left > 0; left--) yield [reader.count(), reader.bytes()]
}

/**
 * The ancestors of a shard according to a cursor's history, the most recent first.
 * @param text an intact cursor of the shard's cache
 */
export function ancestorsBy (text: string, shard: number): number[] {
  const bytes = Buffer.from(text.slice(PREFIX.length), 'base64url')
  const reader = new ByteReader(bytes.subarray(0, -4))
  reader.count()
  const first = reader.count()
  for (let left = reader.count(); left > 0; left--) {
    reader.count()
    reader.bytes()
  }
  const history = reader.left > 0 ? reader.text() : ''
  const shards = first * 2 ** doublingsOf(history)
  return new Topology({ shards, groups: 1, history }).ancestorsOf(shard)
}

/* The option `from`, which says where a consumer starts (SPEC C22, C23). */

/** Any string. Unlike `string`, this keeps the literals of a union visible to autocompletion. */
type AnyText = string & Record<never, never>

type Stored = AnyText | readonly string[]

export type From =
  | 'earliest'
  | 'latest'
  | Date
  | number
  | Stored
  | ((shards: readonly number[]) => Stored | Promise<Stored>)

export type CheckedFrom =
  | { readonly kind: 'earliest' }
  | { readonly kind: 'time', readonly since: () => number }
  | { readonly kind: 'own', readonly textsOf: (shards: readonly number[]) => Promise<string[]> }

/**
 * Converts a time to a version. The default is now, as in HybridClock.present.
 * @throws FutureVersionError
 */
export type VersionAt = (atMs?: number) => () => number

const EARLIEST: CheckedFrom = { kind: 'earliest' }
const EXPECTED_FROM =
  "'earliest', 'latest', a Date, milliseconds since 1970, the cursor of a batch, a list of " +
  'such cursors, or a function that returns them'
/** A smaller time is before 1973, and is more likely a number of seconds. */
const MIN_TIME_MS = 1e11

/** @throws TypeError, ConfigError, FutureVersionError */
export function checkFrom (from: unknown, versionAt: VersionAt, name = 'from'): CheckedFrom {
  if (from === 'earliest') return EARLIEST
  if (from === 'latest') return { kind: 'time', since: versionAt() }
  if (typeof from === 'number' || from instanceof Date) {
    return { kind: 'time', since: versionAt(timeOf(from, name)) }
  }
  if (typeof from === 'function') {
    const load = from as (shards: readonly number[]) => unknown
    const textsOf = async (shards: readonly number[]): Promise<string[]> =>
      checkTexts(await load([...shards]), `the result of ${name}`, 'a cursor or a list of cursors')
    return { kind: 'own', textsOf }
  }
  const texts = checkTexts(from, name, EXPECTED_FROM)
  return { kind: 'own', textsOf: async () => texts }
}

/** @throws TypeError, ConfigError */
export function checkTexts (given: unknown, name: string, what: string): string[] {
  if (typeof given === 'string' && looksLikeCursor(given)) return [given]
  if (!Array.isArray(given)) {
    const advice = (given ?? null) === null && name.endsWith('from')
      ? '. If no cursor is stored yet, pass []'
      : ''
    throw refusal(given, `${name} must be ${what}, got ${describe(given)}${advice}`)
  }
  return Array.from(given as unknown[], (text, i) => {
    if (typeof text === 'string' && looksLikeCursor(text)) return text
    throw refusal(text, `${name}[${i}] must be the cursor of a batch, got ${describe(text)}`)
  })
}

function refusal (given: unknown, message: string): Error {
  return typeof given === 'string' ? new ConfigError(message) : new TypeError(message)
}

function timeOf (from: Date | number, name: string): number {
  const ms = Number(from)
  if (ms === 0 || (ms >= MIN_TIME_MS && ms < Infinity)) return ms
  throw new ConfigError(
    `${name} must be a time after 1973, in milliseconds (not seconds), got ${describe(from)}`
  )
}

/**
 * Fetches the cursors that correspond to a time (engine/lag-and-seek.ts), page by page.
 * @param since the time, as a version
 * @throws the errors of `ask`; EnvelopeError
 */
export async function cursorsSince (
  { router: { cache, topology: { shape } }, limits }: ReadContext,
  shards: readonly number[],
  since: number,
  ask: (request: RequestBody<'seek'>) => Promise<ReadReply<'seek'>>
): Promise<ShardCursor[]> {
  const cursors: ShardCursor[] = []
  for (const some of chunksOf(shards, limits.maxShardsPerPoll)) {
    let open: RequestBody<'seek'>['shards'] = some.map(shard => [shard, null, []])
    while (open.length > 0) {
      const reply = await ask({ cache, shape, since, shards: open })
      if (reply.length === 0 || reply.some(([shard], i) => shard !== open[i]?.[0])) {
        throw new EnvelopeError('shape', 'the reply to a seek request is for the wrong shards')
      }
      open = open.slice(reply.length)
      for (const [shard, cursor, found] of reply) {
        if (found === null) cursors.push([shard, cursor])
        else open.unshift([shard, cursor, found])
      }
    }
  }
  return cursors
}

/*
 * The tokens that order the deliveries of a key (SPEC C38): term, member and batch number.
 *
 * Each part is decimal and has a fixed width, so tokens compare as text under any collation. The
 * dashes keep databases and spreadsheets from taking a token for a number and rounding it.
 */

/** The token of a shard's changes in one batch. */
export type TokenOf = (shard: number) => string

/**
 * The tokens of each batch that has resets. The deletes for `knownKeys` are created later, and need
 * them.
 */
export const tokensOfBatch = new WeakMap<object, TokenOf>()

/**
 * @param member a 32-bit number that distinguishes two members that got the same term in a
 *   partition
 */
export function deliveryToken (term: number, member: number, batch: number): string {
  return `${padded(term, 16)}-${padded(member, 10)}-${padded(batch, 12)}`
}

function padded (count: number, digits: number): string {
  return String(count).padStart(digits, '0')
}
