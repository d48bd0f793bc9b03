/**
 * The dead letters of a consumer group, and their replay (SPEC W8, ADR 74).
 *
 * A replay writes the registers of the record again, each with the value and the version that it
 * has now, and with the next stamp. So every consumer group is given the record once more, and any
 * write that wins over the record wins over the replay. The record in the letter is never written:
 * it may be old.
 *
 *   invariants   a letter goes only after the replay is durable
 *                only the letter that the viewer has seen goes
 *                no stamp of a replacement reaches that of a later event of equal time
 */
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { limits } from '../../engine/limits.js'
import type { Entry } from '../../engine/record/entry.js'
import { entriesOf } from '../../engine/record/record.js'
import { NO_ROW, type Row } from '../../engine/row/row.js'
import { checkBody, type Write } from '../../engine/write/write.js'
import type { Cache } from '../../node/cache/cache.js'
import { consumerPartsOf, type ConsumerParts } from '../../node/cache/reading/consumer-parts.js'
import type { Fields } from '../../engine/base/values.js'
import type { FoundRecord } from '../../pubsub/requests/record-bytes.js'
import { readEntries, versionsIn } from '../../pubsub/views/field-versions.js'
import { RefusedRequest } from '../refusal.js'

const FROM_SOURCE = 'write the record again from its source, and discard the letter'

export interface ListedLetter {
  readonly key: string
  readonly version: number
  readonly reason: string
  readonly attempts: number
}

export interface LetterOwner {
  readonly cache: string
  readonly group: string
}

/** Stored dead letters may lack the field `cache`. */
export function isLetterOf ({ cache, group }: LetterOwner, fields: Fields): boolean {
  return fields['group'] === group && (fields['cache'] ?? cache) === cache &&
    typeof fields['reason'] === 'string' &&
    typeof fields['attempts'] === 'number' && typeof fields['deleted'] === 'boolean'
}

/** @param record one of which isLetterOf holds */
export function listedLetter ({ key, version, fields }: FoundRecord): ListedLetter {
  const reason = (fields['reason'] as string).slice(0, limits.maxDashboardValueChars)
  return { key, version, reason, attempts: fields['attempts'] as number }
}

/**
 * Takes a letter away, after the replay of its key where `source` is given.
 * @throws RefusedRequest where there is no such letter, or nothing to write again; as a write
 */
export async function settleLetter (
  letters: Cache,
  seen: LetterOwner & { readonly key: string, readonly version: number },
  source: Cache | undefined
): Promise<void> {
  const { group, key, version } = seen
  const found = Object.entries(await letters.versionsOf(key) ?? {})
  const letter = Object.fromEntries(found.map(([name, { value }]) => [name, value]))
  if (!isLetterOf(seen, letter)) {
    throw new RefusedRequest(404, `${letters.name} has no dead letter of ${group} with this key`)
  }
  if (Math.max(...found.map(([, field]) => field.version)) !== version) {
    throw new RefusedRequest(409, 'this key has failed again since: refresh, and read that letter')
  }
  if (source !== undefined && letter['changedOnly'] === true) {
    throw new RefusedRequest(409, `its consumer would be given only some fields: ${FROM_SOURCE}`)
  }
  if (source !== undefined) await writeAgain(source, key)
  await letters.delete(key, { at: (version + 1) / VERSION_UNITS_PER_MS })
}

async function writeAgain (cache: Cache, key: string): Promise<void> {
  const { readers, writes } = consumerPartsOf.get(cache) as ConsumerParts
  const head = await readEntries(readers, key, {})
  const versions = head && versionsIn(head, readers.ports.clock.wallMs() * 1000)
  // The version of a raised entry is not its event time (engine/write/late-writes.ts).
  const entries = entriesOf(head).filter(({ extra }) => (extra?.late ?? 0) === 0)
  if (versions === undefined) {
    if (head?.clears !== true || head.next !== null || entries.length === 0) {
      throw new RefusedRequest(
        409,
        'the record is gone, and has no plain delete to write again: delete it again, and ' +
          'discard the letter'
      )
    }
    return await writes.sendAll([rightAfter(head, NO_ROW)], {})
  }
  const again = entries.flatMap(entry => {
    const fields = entry.shape.names.slice(0, entry.shape.set).flatMap(name => {
      const { kind, expires, value } = versions[name] ?? {}
      return kind === 'register' && expires === undefined ? [[name, value] as const] : []
    })
    if (fields.length === 0) return []
    return [rightAfter(entry, checkBody({ fields: Object.fromEntries(fields) }, limits).row)]
  })
  if (again.length === 0) {
    throw new RefusedRequest(
      409,
      `only plain registers without an expiry can be written again unchanged: ${FROM_SOURCE}`
    )
  }
  if (again.some(write => wouldEndLater(write, head))) {
    throw new RefusedRequest(409, `a replay would remove fields of a later event: ${FROM_SOURCE}`)
  }
  await writes.sendAll(again, {})
}

/** Each replay moves a replacement one stamp on, and a field that expires stays where it is. */
function wouldEndLater ({ version, stamp, clears }: Write, head: Entry | undefined): boolean {
  return clears === true &&
    entriesOf(head).some(other =>
      !other.clears && other.shape.set > 0 && other.version === version && other.stamp <= stamp
    )
}

/** A stamp that equals the version would let the write be dated anew. */
function rightAfter ({ key, version, stamp, clears }: Entry, row: Row): Write {
  const write = { key, row, version, stamp: stamp + (stamp + 1 === version ? 2 : 1) }
  return clears && row !== NO_ROW ? { ...write, clears } : write
}
