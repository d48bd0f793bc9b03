/**
 * The commands that read, write and watch records: `get`, `put`, `delete`, `query` and `watch`.
 *
 * Fields and conditions are typed as `price=2.5`, `price<2`, `tags contains new`, or one JSON
 * object. A value is JSON if it parses as JSON, and text otherwise. A number that JavaScript would
 * round stays text, as it does in an ingested file (SPEC I1).
 */
import { isUtf8 } from 'node:buffer'
import { isDeepStrictEqual } from 'node:util'
import { readBytes } from '../../connectors/files/io.js'
import { fieldsOfJson, jsonFields, parseJson,
  readsBackInDump } from '../../connectors/files/values.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { messageOf } from '../../engine/base/thrown.js'
import type { Fields, Value } from '../../engine/base/values.js'
import { describe } from '../../engine/checks/arguments.js'
import { ConfigError, MillpondError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import { parseWhere, type Where } from '../../engine/query/query.js'
import type { Cache } from '../../node/cache/cache.js'
import type { IfForgotten, WriteOptions } from '../../node/cache/write-arguments.js'
import type { MillpondEvent } from '../../node/events.js'
import type { FieldVersions } from '../../pubsub/client/key-reads.js'
import { DEFAULT_CONCERN, type WriteConcern } from '../../replication/deltas/write-concern.js'
import { suppressing, withClient, type CacheFlags, type SuppressionFlags } from '../client.js'
import { CommandError, EXIT, inFlags, starting } from '../failure.js'
import { lineOfRecord, LineWriter, printChanges, writeNdjson } from '../output.js'
import { startWalkProgress } from '../progress.js'
import { beginPrinting } from '../terminal.js'

const OPERATOR_OF: Readonly<Record<string, string>> = {
  '=': 'eq',
  '<': 'lt',
  '<=': 'lte',
  '>': 'gt',
  '>=': 'gte'
}

/**
 * If two terms set the same field, the later one wins.
 * @throws ConfigError
 */
export function fieldsOfTerms (terms: readonly string[]): Fields {
  const entries = terms.flatMap((term): Array<[string, Value]> => {
    if (isObjectTerm(term)) return Object.entries(objectOfTerm(term))
    const [, name, text] = /^([^=]+)=(.*)$/s.exec(term) ?? []
    if (name !== undefined && text !== undefined) return [[name, valueOfTerm(text)]]
    throw new ConfigError(
      `field ${describe(term)}: give name=value, such as price=2.5, or a JSON object`
    )
  })
  return fieldsOfJson(Object.fromEntries(entries), limits.maxValueDepth)
}

/** @throws ConfigError */
export function whereOfTerms (terms: readonly string[]): Where {
  const [first = ''] = terms
  const where = terms.length === 1 && isObjectTerm(first) ? objectOfTerm(first) : comparisons(terms)
  try {
    parseWhere(where, limits)
  } catch (error) {
    throw new ConfigError(messageOf(error), error)
  }
  return where as Where
}

function comparisons (terms: readonly string[]): Fields {
  const byField = new Map<string, Fields>()
  for (const term of terms) {
    const [, set, element] = /^([^=<>!{]+?) contains (.+)$/s.exec(term) ?? []
    if (set !== undefined && element !== undefined) {
      const known = byField.get(set) ?? {}
      const contains = [...(known['contains'] ?? []) as Value[], operandOf(term, element)]
      byField.set(set, { ...known, contains })
      continue
    }
    const [, field, sign = '', text = ''] =
      /^([^=<>!{]+)(<=|>=|[<>](?!=)|=)(?!\s*[=<>])(.+)$/s.exec(term) ?? []
    const operator = OPERATOR_OF[sign]
    if (field === undefined || operator === undefined) {
      throw new ConfigError(
        `condition ${describe(term)}: give a field, one of = < <= > >=, and a value, such as ` +
          "'price<2'; or 'tags contains new'; or one JSON object for all conditions"
      )
    }
    const others = byField.get(field) ?? {}
    if (operator in others) {
      throw new ConfigError(
        `condition ${describe(term)}: the field already has a ${sign} condition, and all ` +
          'conditions must hold; for one of several values give ' +
          '\'{"country":{"in":["FR","DE"]}}\''
      )
    }
    byField.set(field, { ...others, [operator]: operandOf(term, text) })
  }
  return Object.fromEntries(byField)
}

/** Patterns which show that an argument continues with another condition or an alternative. */
const CONTINUATIONS = [
  /(?:[\s,;]|&&|\|\|)[^\s,;=<>]*[=<>]/,
  /\s(?:and|or) \S+ (?:contains|in)\b/i,
  /^[-\d.]+\s+(?:and|or)\s/i
]

/**
 * Rejects a value such as `1 and b=2`. Taken as text, it would match nothing and hide the mistake.
 * @throws ConfigError
 */
function operandOf (term: string, text: string): Value {
  const value = valueOfTerm(text)
  if (value !== text || !CONTINUATIONS.some(it => it.test(text))) return value
  throw new ConfigError(
    `condition ${describe(term)}: give each condition as its own argument, such as 'a<1' b=2, ` +
      'and all must hold. If this is one text, put it in double quotes'
  )
}

const isObjectTerm = (term: string): boolean => term.trimStart().startsWith('{')

function objectOfTerm (term: string): Fields {
  try {
    return exactJson(term) as Fields
  } catch (error) {
    throw new ConfigError(
      `${describe(term)} is not valid JSON: ${messageOf(error)}; put it in single quotes`
    )
  }
}

function valueOfTerm (text: string): Value {
  try {
    return exactJson(text)
  } catch {
    return text
  }
}

/** The numbers that `get` prints stay numbers. @throws SyntaxError */
function exactJson (text: string): Value {
  return parseJson(text, readsBackInDump) as Value
}

/*
 * `millpond get KEY` prints a record's fields as one line of JSON. With --versions, each field has
 * its kind and time (SPEC I8). Exit status 1 means that there is no such record, and 2 that no node
 * could answer.
 */

export interface GetFlags extends CacheFlags {
  readonly versions?: boolean
}

export async function runGet (key: string, flags: GetFlags): Promise<number> {
  const fields = await withClient(flags, client => {
    const cache = client.cache(flags.cache)
    return starting(
      flags.versions === true ? cache.versionsOf(key).then(withTimes) : cache.get(key)
    )
  })
  if (fields === undefined) {
    throw new CommandError(EXIT.no, `no record ${JSON.stringify(key)} in cache ${flags.cache}`)
  }
  await writeNdjson([jsonFields(fields)])
  return EXIT.ok
}

function withTimes (versions: FieldVersions | undefined): Fields | undefined {
  const timeOf = (micros: number): string => new Date(micros / 1000).toISOString()
  return versions && Object.fromEntries(
    Object.entries(versions).map(([name, { expires, ...rest }]) => [
      name,
      { ...rest, at: timeOf(rest.version), ...expires && { expiresAt: timeOf(expires) } }
    ])
  )
}

/*
 * `millpond put KEY FIELD...` and `millpond delete KEY` make one write (SPEC I7). Exit status 2
 * means that it was rejected before anything was sent, or that NATS denied it. Status 1 means that
 * it failed later, and the message says whether it may have taken effect. An event that loses to a
 * newer one is not a failure, but the output names the fields that it left unchanged.
 */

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

/*
 * `millpond query CONDITION...` prints the records that meet all conditions, in the format of
 * `dump` and in the order in which they are found (SPEC I9). An empty result has exit status 0. A
 * missing index or a condition that cannot match has status 2.
 */

export interface QueryFlags extends CacheFlags {
  readonly limit?: number
}

export async function runQuery (terms: readonly string[], flags: QueryFlags): Promise<number> {
  const [where, { cache, limit }, lines] = [whereOfTerms(terms), flags, new LineWriter()]
  await withClient(flags, async client => {
    const walk = { label: 'found', cache, order: 'groups', isPrinting: true } as const
    const progress = await startWalkProgress(client, walk)
    try {
      for await (const record of client.cache(cache).query(where, { ...limit && { limit } })) {
        progress.passed(record.key)
        if (!await lines.write(lineOfRecord(record))) return
      }
    } catch (error) {
      if (!(error instanceof MillpondError)) throw error
      if (error.code === 'QUERY_REFUSED') {
        throw new CommandError(EXIT.unusable, `${error.message}, or 'FIELD contains VALUE'`, error)
      }
      if (error.code !== 'NOT_INDEXED') throw error
      throw new CommandError(EXIT.unusable, `${error.message}; see --index of millpond node`, error)
    } finally {
      progress.stop()
      await lines.flush()
    }
  })
  return EXIT.ok
}

/*
 * `millpond watch [KEY]` prints changes in the format of `consume`, but without a consumer group,
 * so the cluster keeps no state for it (SPEC I9).
 */

export interface WatchFlags extends CacheFlags, SuppressionFlags {
  readonly prefix?: string
  readonly from: 'earliest' | 'latest'
  readonly count?: number
}

export async function runWatch (key: string | undefined, flags: WatchFlags): Promise<number> {
  const { cache, prefix, from, count = Infinity } = flags
  if (key !== undefined && prefix !== undefined) {
    throw new ConfigError(`--prefix ${JSON.stringify(prefix)}: give a key or a prefix, not both`)
  }
  const printing = beginPrinting()
  const { lines, signal } = printing
  try {
    await withClient(flags, async client => {
      const batches = client.cache(cache).watch({
        from,
        signal,
        ...key !== undefined && { key },
        ...prefix !== undefined && { prefix },
        ...suppressing(flags)
      })
      // A script waits for this line before it writes.
      process.stderr.write(`millpond: watching ${cache}\n`)
      let left = count
      for await (const { changes, resets } of batches) {
        if (!await printChanges({ changes: changes.slice(0, left), resets }, lines)) return
        left -= changes.length
        if (left <= 0) return
      }
    }, { onEvent: reportOutage })
  } finally {
    printing.end()
  }
  return EXIT.ok
}

/** Without these messages, an unreachable cluster would look like an idle one. */
function reportOutage (event: MillpondEvent): void {
  const report = (line: string): void => void process.stderr.write(`millpond: ${line}\n`)
  if (event.type === 'connection-problem') report(messageOf(event.error))
  if (event.type === 'connection') {
    report(event.connected ? 'reconnected to NATS' : 'lost the connection to NATS')
  }
  if (event.type === 'consumer-unheld') report('part of the cache has no reachable replica')
  if (event.type === 'consumer-held') report('all of the cache is reachable again')
  if (event.type === 'consumer-behind') report('some shards are waiting for an in-sync replica')
}
