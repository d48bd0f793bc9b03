/**
 * `millpond groups`: lists, describes, pauses and resets the consumer groups of a cache, with one
 * line of JSON for each.
 */
import type { Cache } from '../../node/cache/cache.js'
import type { MonitoredGroup } from '../../pubsub/admin/consumer-groups.js'
import { withClient, type CacheFlags } from '../client.js'
import { CommandError, EXIT, starting } from '../failure.js'
import { notInFuture } from '../flags.js'
import { writeNdjson } from '../output.js'

/** The time between the two lag measurements that give a trend. */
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

/** Measures the lag twice, to get its trend. */
export async function runDescribeGroup (group: string, flags: CacheFlags): Promise<number> {
  const [found] = await withClient(
    flags,
    client => starting(withTrend(client.cache(flags.cache), [group]))
  )
  if (found === undefined) throw noSuchGroup(group, flags.cache)
  await writeNdjson([lineOfGroup(found)])
  return EXIT.ok
}

/** @param groups default: all */
export async function withTrend (cache: Cache, groups?: string[]): Promise<MonitoredGroup[]> {
  const samples = cache.monitorGroups({ everyMs: TREND_MS, ...groups && { groups } })
  try {
    const first = (await samples.next()).value ?? []
    return first.length === 0 ? first : (await samples.next()).value ?? []
  } finally {
    await samples.return()
  }
}

export function lineOfGroup (found: MonitoredGroup): object {
  const { name, lag, keysPerSecond: growth, catchUpMs, ...rest } = found
  const keysPerSecond = growth && Math.round(growth)
  return { group: name, ...rest, lag: { ...lag, keysPerSecond, catchUpMs } }
}

export async function runPauseGroup (
  group: string,
  isPaused: boolean,
  flags: CacheFlags
): Promise<number> {
  const isThere = await withClient(
    flags,
    client => starting(client.cache(flags.cache)[isPaused ? 'pauseGroup' : 'resumeGroup'](group))
  )
  if (!isThere) throw noSuchGroup(group, flags.cache)
  await writeNdjson([{ group, isPaused }])
  return EXIT.ok
}

export async function runResetGroup (group: string, flags: ResetFlags): Promise<number> {
  const { to, preview = false } = flags
  const lag = await withClient(flags, async client => {
    const cache = client.cache(flags.cache)
    // A mistyped name would create a group, which would keep tombstones from being purged for days.
    const all = await starting(cache.consumerGroups())
    if (!all.some(({ name }) => name === group)) throw noSuchGroup(group, flags.cache)
    return await starting(notInFuture('--to', to, () => cache.resetGroup(group, to, { preview })))
  })
  await writeNdjson([{ group, isReset: !preview, lag }])
  return EXIT.ok
}

function noSuchGroup (group: string, cache: string): CommandError {
  return new CommandError(EXIT.no, `no consumer group ${JSON.stringify(group)} in cache ${cache}`)
}

/*
 * `millpond forget-group GROUP` removes the committed cursors of a consumer group. Exit status 1
 * means that there is no such group.
 */

export async function runForgetGroup (group: string, flags: CacheFlags): Promise<number> {
  const { cache } = flags
  const wasThere = await withClient(
    flags,
    client => starting(client.cache(cache).forgetGroup(group))
  )
  if (!wasThere) throw noSuchGroup(group, cache)
  await writeNdjson([{ cache, group }])
  return EXIT.ok
}
