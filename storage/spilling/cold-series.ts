/**
 * Runs the cold reads of one reply, such as a poll of hundreds of shards, in order. Each wait for
 * the store costs an iteration of a busy event loop. So small shards are read ahead, and the
 * read-ahead grows as the series proceeds.
 *
 * A series that needs no order runs in concurrent waves. On a busy node a single read outlasts
 * COLD_REPLY_MS, so a repair would otherwise need a round trip for each shard.
 */
import { UnreadShardError, WHOLE_SHARD, type ColdReadSeries,
  type RecordsNeeded } from '../residency.js'
import type { ColdShards } from './cold-shards.js'
import type { WithShard } from './context.js'

interface Access {
  readonly cold: ColdShards
  readonly mustWait: (shard: number) => boolean
  readonly withShard: WithShard
}

/** See ShardSet.withEachShard. */
export function withEachShard<T> (access: Access, series: ColdReadSeries<T>): T | Promise<T> {
  for (let place = 0; place < series.shards.length; place++) {
    if (needAt(access, series, place) !== null) {
      return (series.shareOf === undefined ? inOrder : inWaves)(access, series, place)
    }
    if (!atOnce(access, series, place)) return series.end(place + 1)
  }
  return series.end(series.shards.length)
}

/** Returns null if the work does not have to wait. */
function needAt (
  access: Access,
  { shards, needOf }: ColdReadSeries<unknown>,
  place: number
): RecordsNeeded | null {
  if (!access.mustWait(shards[place] as number)) return null
  return needOf === undefined ? WHOLE_SHARD : needOf(place)
}

function atOnce (
  access: Access,
  { shards, needOf, work }: ColdReadSeries<unknown>,
  place: number
): boolean {
  if (needOf === undefined) access.cold.spills.keep(shards[place] as number)
  return work(place)
}

/** After this long, a reply reads no further cold shard. */
const COLD_REPLY_MS = 100

async function inWaves<T> (access: Access, series: ColdReadSeries<T>, from: number): Promise<T> {
  const { limits, ports: { clock } } = access.cold.context
  const { shards, shareOf, unread, end } = series
  const endMs = clock.monotonicMs() + COLD_REPLY_MS
  const state = { goesOn: true, isSlow: false }
  let [place, share] = [from, 0]
  const isOpen = (): boolean => state.goesOn && share < 1 && place < shards.length
  do {
    const wave: Array<Promise<void>> = []
    try {
      for (; isOpen() && wave.length < limits.maxColdReads; place++) {
        const need = needAt(access, series, place)
        if (need === null) state.goesOn = atOnce(access, series, place)
        else if (state.isSlow) unread?.(place)
        else {
          share += shareOf?.(place) ?? 1
          wave.push(readAt(access, series, place, need, state))
        }
      }
    } finally {
      await Promise.all(wave)
    }
    share = 0
  } while (isOpen() && (state.isSlow || clock.monotonicMs() < endMs))
  return end(place)
}

async function readAt (
  access: Access,
  { shards, work, unread }: ColdReadSeries<unknown>,
  place: number,
  need: RecordsNeeded,
  state: { goesOn: boolean, isSlow: boolean }
): Promise<void> {
  try {
    if (!await access.withShard(shards[place] as number, need, until => work(place, until))) {
      state.goesOn = false
    }
  } catch (error) {
    if (unread === undefined || !(error instanceof UnreadShardError)) throw error
    unread(place)
    // After a timeout, skip the other shards. Each would delay the caller as long before it tries
    // another replica.
    state.isSlow ||= error.cause === undefined
  }
}

async function inOrder<T> (access: Access, series: ColdReadSeries<T>, from: number): Promise<T> {
  const { limits, ports: { clock } } = access.cold.context
  const { shards, unread, end } = series
  const endMs = clock.monotonicMs() + COLD_REPLY_MS
  const releases = new Map<number, () => void>()
  const state = { goesOn: true, isSlow: false }
  let [place, ahead, reads] = [from, from, 0]
  try {
    for (; state.goesOn && place < shards.length; place++) {
      const [at, need] = [place, needAt(access, series, place)]
      if (need === null) state.goesOn = atOnce(access, series, at)
      else if (state.isSlow) unread?.(at)
      else if (at > from && clock.monotonicMs() >= endMs) break
      else {
        const most = Math.min(2 * ++reads, limits.maxColdReads)
        for (
          ahead = Math.max(ahead, at + 1);
          releases.size < most && ahead < shards.length;
          ahead++
        ) {
          const later = needAt(access, series, ahead)
          if (later !== null) {
            releases.set(ahead, readAhead(access.cold, shards[ahead] as number, later))
          }
        }
        await readAt(access, series, at, need, state)
      }
      releases.get(at)?.()
      releases.delete(at)
    }
  } finally {
    for (const release of releases.values()) release()
  }
  return end(place)
}

/** @returns a function that releases what was read */
function readAhead (
  { context, coldReads: reads, readers, hydrations }: ColdShards,
  shard: number,
  need: RecordsNeeded
): () => void {
  const { table, persister, limits } = context
  let release = (): void => {}
  const isWorthIt = table.isSpilled(shard) && persister.bytesOf(shard) <= limits.maxBlockBytes &&
    reads.waiting < limits.maxColdReads
  if (!isWorthIt) return release
  const released = new Promise<void>(resolve => release = resolve)
  reads.pinned(shard, async () => {
    await (need.kind === 'whole' ? hydrations.add(shard, true) : readers.of(shard))
    await released
  }).catch(() => {}) // the shard's own cold read will hit the same error
  return release
}
