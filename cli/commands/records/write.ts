/**
 * `millpond put KEY FIELD...` and `millpond delete KEY`: one write (SPEC I7). Status 2 says that it
 * was refused before anything was sent, or that NATS has denied it. Status 1 says that it failed
 * later, and its line says whether the write may stand.
 */
import { isUtf8 } from 'node:buffer'
import { readBytes } from '../../../connectors/files/input.js'
import { messageOf } from '../../../engine/base/thrown.js'
import { ConfigError, MillpondError } from '../../../engine/errors.js'
import { limits } from '../../../engine/limits.js'
import type { Cache } from '../../../node/cache/cache.js'
import type { IfForgotten } from '../../../node/cache/dating.js'
import type { WriteOptions } from '../../../node/cache/write-options.js'
import type { WriteConcern } from '../../../replication/deltas/write-concern.js'
import { withClient, type CacheFlags } from '../../cluster.js'
import { CommandError, EXIT, inFlags } from '../../failure.js'
import { mostReplicas } from '../../members.js'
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

export async function runPut (key: string, terms: string[], flags: PutFlags): Promise<number> {
  const fields = fieldsOfTerms(terms.join() === '-' ? [await standardInput()] : terms)
  const { ttl: ttlMs, replace = false } = flags
  return await writeOne(
    key,
    flags,
    (cache, options) =>
      cache[replace ? 'replace' : 'put'](key, fields, { ...options, ...ttlMs && { ttlMs } })
  )
}

/** A key without a record is no failure: its tombstone hides older events that are yet to come. */
export async function runDelete (key: string, flags: DeleteFlags): Promise<number> {
  const { fields } = flags
  return await writeOne(
    key,
    flags,
    (cache, options) =>
      fields === undefined ? cache.delete(key, options) : cache.unset(key, fields, options)
  )
}

async function writeOne (
  key: string,
  flags: WriteFlags,
  send: (cache: Cache, options: WriteOptions) => Promise<void>
): Promise<number> {
  const { cache, at, ifForgotten } = flags
  const reached = await withClient(flags, async client => {
    const ack = flags.ack ?? await mostReplicas(client, cache)
    let written: Promise<void>
    try {
      written = send(client.cache(cache), { ack, ...at !== undefined && { at, ifForgotten } })
    } catch (error) {
      if (!(error instanceof MillpondError || error instanceof TypeError)) throw error
      throw new CommandError(EXIT.unusable, inFlags(messageOf(error)), error)
    }
    await written
    return ack
  })
  await writeNdjson([{ cache, key, ack: reached }])
  return EXIT.ok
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
  throw new ConfigError('standard input: give one object of JSON in UTF-8, such as {"price":2.5}')
}
