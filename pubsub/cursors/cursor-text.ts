/**
 * Cursors as programs keep them: texts that fit into JSON and into a column (SPEC C22). One text
 * has the cursors of any number of shards, so a program may store one text or a row for each shard.
 *
 *   text    "mp1." base64url(body, checksum of the body)
 *   body    hash of the cache's name, its number of shards, list of (shard, cursor)
 *
 * The cluster is not named. Another cluster has not seen what the cursors have, so its shards are
 * read anew (SPEC C12). That is right for a cache that was moved there.
 */
import { checksum32, hash32 } from '../../engine/base/hash.js'
import { ByteReader } from '../../engine/bytes/byte-reader.js'
import { ByteWriter } from '../../engine/bytes/byte-writer.js'
import { describe } from '../../engine/checks/plain.js'
import { decodeCursor, encodeCursor, joinCursors } from '../../engine/cursor.js'
import { CursorError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { eachInSteps, type Steps } from '../../engine/steps.js'

const PREFIX = 'mp1.'
const OF_ANY_RELEASE = /^mp\d+\./
/** To decode a cursor takes as long as to visit so many entries. */
const ITEMS_PER_CURSOR = 4

export type ShardCursor = readonly [shard: number, cursor: Uint8Array]

/** The cache that cursors are valid for. */
export interface CursorHome {
  readonly cache: string
  readonly shards: number
}

export function textOfCursors (home: CursorHome, cursors: readonly ShardCursor[]): string {
  const writer = ByteWriter.begin()
  writer.count(hash32(home.cache))
  writer.count(home.shards)
  writer.list(cursors, ([shard, cursor]) => {
    writer.count(shard)
    writer.bytes(cursor)
  })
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
 * By shard, the cursor that is furthest on among all texts.
 * @param only the shards that are wanted: the others are not decoded. Default: all
 * @throws CursorError where a text is damaged, of a newer release, or of another cache
 */
export function* joinTexts (
  texts: readonly string[],
  home: CursorHome,
  limits: Limits,
  only?: ReadonlySet<number>
): Steps<Map<number, Uint8Array>> {
  const joined = new Map<number, Uint8Array>()
  function* all (): Generator<ShardCursor> {
    for (const text of texts) yield* cursorsIn(text.trim(), home)
  }
  yield* eachInSteps(all(), limits, ([shard, bytes]) => {
    if (only?.has(shard) === false) return
    const [cursor, other] = [decodeCursor(bytes, shard, limits), joined.get(shard)]
    joined.set(
      shard,
      other ? encodeCursor(joinCursors(cursor, decodeCursor(other, shard, limits))) : bytes
    )
  }, ([shard]) => only?.has(shard) === false ? 1 : ITEMS_PER_CURSOR)
  return joined
}

function* cursorsIn (text: string, { cache, shards }: CursorHome): Generator<ShardCursor> {
  const refused = (why: string): CursorError => new CursorError(`cursor ${describe(text)} ${why}`)
  if (!text.startsWith(PREFIX)) throw refused('was made by a newer release: upgrade this program')
  const bytes = Buffer.from(text.slice(PREFIX.length), 'base64url')
  const body = bytes.subarray(0, -4)
  if (body.length === 0 || bytes.readUInt32BE(body.length) !== checksum32(body)) {
    throw refused(`of ${text.length} characters is damaged: was it cut where it is stored?`)
  }
  const reader = new ByteReader(body)
  if (reader.count() !== hash32(cache)) throw refused(`is of another cache than ${cache}`)
  const theirs = reader.count()
  if (theirs !== shards) {
    throw refused(
      `is of ${theirs} shards, and ${cache} has ${shards} now: empty what was made of the ` +
        'records, and begin with from: []'
    )
  }
  for (let left = reader.count(); left > 0; left--) yield [reader.count(), reader.bytes()]
}
