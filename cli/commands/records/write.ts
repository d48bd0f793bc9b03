/**
 * `millpond put KEY FIELD...` and `millpond delete KEY` make one write (SPEC I7). Exit status 2
 * means that it was rejected before anything was sent, or that NATS denied it. Status 1 means that
 * it failed later, and the message says whether it may have taken effect. An event that loses to a
 * newer one is not a failure, but the output names the fields that it left unchanged.
 */
import { isUtf8 } from 'node:buffer'
import { isDeepStrictEqual } from 'node:util'
import { readBytes } from '../../../connectors/files/input.js'
import { VERSION_UNITS_PER_MS } from '../../../engine/base/hlc.js'
import { messageOf } from '../../../engine/base/thrown.js'
import type { Fields } from '../../../engine/base/values.js'
import { ConfigError, MillpondError } from '../../../engine/errors.js'
import { limits } from '../../../engine/limits.js'
import type { Cache } from '../../../node/cache/cache.js'
import type { IfForgotten } from '../../../node/cache/dating.js'
import type { WriteOptions } from '../../../node/cache/write-options.js'
import type { FieldVersions } from '../../../pubsub/views/field-versions.js'
import { DEFAULT_CONCERN, type WriteConcern } from '../../../replication/deltas/write-concern.js'
import { withClient, type CacheFlags } from '../../cluster.js'
import { CommandError, EXIT, inFlags } from '../../failure.js'
import { writeNdjson } from '../../output.js'
import { fieldsOfTerms } from './terms.js'

interface WriteFlags extends CacheFlags {
  readonly at?: number
  readonly ack?: WriteConcern
  readonly ifForgotten: IfForgotten
}

export interface PutFlags extends WriteFlags {
  readonly ttl?: number
  readonly replace?: boolean
}

export interface DeleteFlags extends WriteFlags {
  readonly fields?: readonly string[]
}

/** What a write is meant to do. */
interface Intent {
  readonly fields: Fields
  /** The fields that it removes; 'all' are those that it does not set. */
  readonly removed: readonly string[] | 'all'
}

export async function runPut (key: string, terms: string[], flags: PutFlags): Promise<number> {
  const fields = fieldsOfTerms(terms.join() === '-' ? [await standardInput()] : terms)
  const { ttl: ttlMs, replace = false } = flags
  return await writeOne(
    key,
    flags,
    (cache, options) =>
      cache[replace ? 'replace' : 'put'](key, fields, { ...options, ...ttlMs && { ttlMs } }),
    { fields, removed: replace ? 'all' : [] }
  )
}

/**
 * Deleting a missing key is not a failure: the tombstone hides older events that are yet to arrive.
 */
export async function runDelete (key: string, flags: DeleteFlags): Promise<number> {
  const { fields } = flags
  return await writeOne(
    key,
    flags,
    (cache, options) =>
      fields === undefined ? cache.delete(key, options) : cache.unset(key, fields, options),
    { fields: {}, removed: fields ?? 'all' }
  )
}

async function writeOne (
  key: string,
  flags: WriteFlags,
  send: (cache: Cache, options: WriteOptions) => Promise<void>,
  intent: Intent
): Promise<number> {
  const { ack = DEFAULT_CONCERN, cache, at, ifForgotten } = flags
  const outcome = await withClient(flags, async client => {
    let written: Promise<void>
    try {
      written = send(client.cache(cache), { ack, ...at !== undefined && { at, ifForgotten } })
    } catch (error) {
      if (!(error instanceof MillpondError || error instanceof TypeError)) throw error
      throw new CommandError(EXIT.unusable, inFlags(messageOf(error)), error)
    }
    await written
    // A write without event time never loses.
    const lost = at === undefined ? [] : await reportLost(client.cache(cache), key, at, intent)
    return { ack, ...lost.length > 0 && { lost } }
  })
  await writeNdjson([{ cache, key, ...outcome }])
  return EXIT.ok
}

/** @returns the fields on which the event had no effect, each with its reason on standard error */
async function reportLost (
  cache: Cache,
  key: string,
  atMs: number,
  { fields, removed }: Intent
): Promise<string[]> {
  const report = (line: string): void => void process.stderr.write(`millpond: ${line}\n`)
  let versions: FieldVersions
  try {
    versions = await cache.versionsOf(key) ?? {}
  } catch (error) {
    // The write has succeeded, and the role `writer` may not read.
    if (!(error instanceof MillpondError)) throw error
    report(`written, but could not check whether a newer value wins: ${error.message}`)
    return []
  }
  const current = new Map(Object.entries(versions))
  const names = new Set([...Object.keys(fields), ...removed === 'all' ? current.keys() : removed])
  const lost: string[] = []
  for (const name of names) {
    const [found, isSet] = [current.get(name), Object.hasOwn(fields, name)]
    if (found === undefined) {
      if (!isSet) continue
      report(`field ${name} is not set: a newer delete wins, or its time to live has passed`)
    } else {
      const isAsMeant = isSet && isDeepStrictEqual(found.value, fields[name])
      if (isAsMeant || found.version < Math.round(atMs * VERSION_UNITS_PER_MS)) continue
      // The write has ended the earlier operations, so it had its effect.
      if (!isSet && found.kind !== 'register') {
        report(`field ${name} keeps the operations that are dated later`)
        continue
      }
      const time = new Date(found.version / VERSION_UNITS_PER_MS).toISOString()
      report(`field ${name} keeps its newer value of ${time}`)
    }
    lost.push(name)
  }
  return lost
}

/** @throws ConfigError */
async function standardInput (): Promise<string> {
  const chunks: Buffer[] = []
  let bytes = 0
  for await (const chunk of readBytes('-')) {
    chunks.push(chunk)
    bytes += chunk.length
    if (bytes <= limits.maxRowBytes) continue
    throw new ConfigError(
      `standard input has over ${limits.maxRowBytes} bytes: give one record, or use millpond ingest`
    )
  }
  const all = Buffer.concat(chunks)
  if (isUtf8(all) && /^\s*\{/.test(all.toString())) return all.toString()
  throw new ConfigError('standard input: give one JSON object in UTF-8, such as {"price":2.5}')
}
