/**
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
import { checksum32, hash32 } from '../../engine/base/hash.js'
import { ByteReader } from '../../engine/bytes/byte-reader.js'
import { ByteWriter } from '../../engine/bytes/byte-writer.js'
import { describe } from '../../engine/checks/plain.js'
import { decodeCursor, encodeCursor, joinCursors } from '../../engine/cursor.js'
import { CursorError, UnavailableError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { eachInSteps, type Steps } from '../../engine/steps.js'
import { firstShards, Topology } from '../../engine/topology/topology.js'
import { groupedBy } from '../../engine/base/grouped.js'
import { inheritCursors } from '../../engine/split/inherited-cursors.js'
import { doublingsOf } from '../../engine/topology/generations.js'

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
export function looksLikeCursor (text: string): boolean {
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
    const children = inheritCursors(family.map(([it, bytes]) => decodeCursor(bytes, it, limits)), topology)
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
