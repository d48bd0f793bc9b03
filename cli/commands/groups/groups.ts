/** `millpond groups`: the consumer groups of a cache, a line of JSON each. */
import { setTimeout as sleep } from 'node:timers/promises'
import { withClient, type CacheFlags } from '../cluster.js'
import { CommandError, EXIT, starting } from '../failure.js'
import { writeNdjson } from '../output.js'

/** Between the two looks at a lag. */
const TREND_MS = 1000

export interface ResetFlags extends CacheFlags {
  readonly to: 'earliest' | 'latest' | number
  readonly preview?: boolean
}

export async function runGroups (flags: CacheFlags): Promise<number> {
  const groups = await withClient(
    flags,
    client => starting(client.cache(flags.cache).consumerGroups())
  )
  await writeNdjson(groups.map(({ name, shards, usedAtMs }) => (
    { group: name, shards, used: usedAtMs === null ? null : new Date(usedAtMs).toISOString() }
  )))
  return EXIT.ok
}

/** It looks twice, for the trend. */
export async function runDescribeGroup (group: string, flags: CacheFlags): Promise<number> {
  const line = await withClient(flags, async client => {
    const look = async () => {
      const found = await starting(client.cache(flags.cache).describeGroup(group))
      if (found !== undefined) return { ...found, atMs: performance.now() }
      throw noSuchGroup(group, flags.cache)
    }
    const first = await look()
    await sleep(TREND_MS)
    const { committedShards, members, lag, atMs } = await look()
    const keysPerSecond = (lag.keys - first.lag.keys) / (atMs - first.atMs) * 1000
    const leftMs = lag.keys === 0 ? 0 : keysPerSecond < 0 ? lag.keys / -keysPerSecond * 1000 : null
    const catchUpMs = leftMs && Math.ceil(leftMs)
    return {
      group,
      committedShards,
      members,
      lag: { ...lag, keysPerSecond: Math.round(keysPerSecond), catchUpMs }
    }
  })
  await writeNdjson([line])
  return EXIT.ok
}

export async function runResetGroup (group: string, flags: ResetFlags): Promise<number> {
  const { to, preview = false } = flags
  const lag = await withClient(flags, async client => {
    const cache = client.cache(flags.cache)
    // A mistyped name would make a group, which holds back deletes for days.
    const all = await starting(cache.consumerGroups())
    if (!all.some(({ name }) => name === group)) throw noSuchGroup(group, flags.cache)
    return await starting(cache.resetGroup(group, to, { preview }))
  })
  await writeNdjson([{ group, isReset: !preview, lag }])
  return EXIT.ok
}

export function noSuchGroup (group: string, cache: string): CommandError {
  return new CommandError(EXIT.no, `no consumer group ${JSON.stringify(group)} in cache ${cache}`)
}
