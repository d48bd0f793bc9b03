/**
 * Cursors as programs keep them: texts that fit into JSON and into a column (SPEC C22). One text
 * has the cursors of any number of shards, so a program may store one text or a row for each shard.
 *
 *   text    "mp1." base64url(body, checksum of the body)
 *   body    hash of the cache's name, its number of shards, list of (shard, cursor), history?
 *
 * A text from before a split or a merge is valid for the heirs of its shards (SPEC R64). The number
 * of shards is the first one. The history is left out where there is none.
 *
 * The cluster is not named. Another cluster has not seen what the cursors have, so its shards are
 * read anew (SPEC C12). That is right for a cache that was moved there.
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
import { passedOn } from '../../engine/split/inherited-cursors.js'
import { doublingsOf } from '../../engine/topology/generations.js'

const PREFIX = 'mp1.'
const OF_ANY_RELEASE = /^mp\d+\./
/** To decode a cursor takes as long as to visit so many entries. */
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

/** Whether it is meant as a cursor. It may be damaged. */
export function looksLikeCursor (text: string): boolean {
  return OF_ANY_RELEASE.test(text.trimStart())
}

/**
 * By shard or parent, the cursor that is furthest on among all texts.
 * @param only the shards that are wanted, with their parents: others are not decoded. Default: all
 * @throws CursorError where a text is damaged, of a newer release, or of another cache;
 *   UnavailableError where it is from after a split that this process has not heard of yet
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
    only === undefined || topology.heirsOf(shard).some(heir => only.has(heir))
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
 * The same by shard alone, for the texts of one reader: it has come further in an heir than in the
 * parents of that. @throws as joinByNumber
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
    const heirs = passedOn(family.map(([it, bytes]) => decodeCursor(bytes, it, limits)), topology)
    for (const it of heirs) joined.set(it.shard, encodeCursor(it))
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

/** The parents of a shard, the youngest first. @param text an intact cursor of its cache */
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
