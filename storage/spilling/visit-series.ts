/**
 * The visits of one reply, such as a poll of hundreds of shards. They are done in order. Each wait
 * for the store takes a turn of a busy event loop, so small shards are read ahead: the more, the
 * further the series has come. A series that needs no order goes in waves: on a busy node one
 * visit outlasts intervals.coldReplyMs, and a repair would take a trip for each shard.
 */
import type { ColdShards } from './cold-shards.js'
import { UnreadShardError, WHOLE_SHARD, type Need } from '../residency/residency.js'
import type { VisitSeries } from '../residency/shard-access.js'
import { intervals } from '../../engine/timing.js'

/** As ShardAccess.visitEach. */
export function visitEach<T> (cold: ColdShards, series: VisitSeries<T>): T | Promise<T> {
  for (let place = 0; place < series.shards.length; place++) {
    if (needAt(cold, series, place) !== null) {
      return (series.shareOf === undefined ? inOrder : inWaves)(cold, series, place)
    }
    if (!atOnce(cold, series, place)) return series.end(place + 1)
  }
  return series.end(series.shards.length)
}

/** Null where the work need not wait. */
function needAt (
  cold: ColdShards,
  { shards, needOf }: VisitSeries<unknown>,
  place: number
): Need | null {
  if (!cold.context.table.mustWait(shards[place] as number)) return null
  return needOf === undefined ? WHOLE_SHARD : needOf(place)
}

function atOnce (
  cold: ColdShards,
  { shards, needOf, work }: VisitSeries<unknown>,
  place: number
): boolean {
  if (needOf === undefined) cold.spills.keep(shards[place] as number)
  return work(place)
}

async function inWaves<T> (cold: ColdShards, series: VisitSeries<T>, from: number): Promise<T> {
  const { limits, ports: { clock } } = cold.context
  const { shards, shareOf, unread, end } = series
  const endMs = clock.monotonicMs() + intervals.coldReplyMs
  const state = { goesOn: true, isSlow: false }
  let [place, share] = [from, 0]
  const isOpen = (): boolean => state.goesOn && share < 1 && place < shards.length
  do {
    const wave: Array<Promise<void>> = []
    try {
      for (; isOpen() && wave.length < limits.maxColdReads; place++) {
        const need = needAt(cold, series, place)
        if (need === null) state.goesOn = atOnce(cold, series, place)
        else if (state.isSlow) unread?.(place)
        else {
          share += shareOf?.(place) ?? 1
          wave.push(visitAt(cold, series, place, need, state))
        }
      }
    } finally {
      await Promise.all(wave)
    }
    share = 0
  } while (isOpen() && (state.isSlow || clock.monotonicMs() < endMs))
  return end(place)
}

async function visitAt (
  { context: { table } }: ColdShards,
  { shards, work, unread }: VisitSeries<unknown>,
  place: number,
  need: Need,
  state: { goesOn: boolean, isSlow: boolean }
): Promise<void> {
  try {
    if (!await table.visit(shards[place] as number, need, until => work(place, until))) {
      state.goesOn = false
    }
  } catch (error) {
    if (unread === undefined || !(error instanceof UnreadShardError)) throw error
    unread(place)
    // Each of the others would take as long, before the caller asks another holder.
    state.isSlow ||= error.cause === undefined
  }
}

async function inOrder<T> (cold: ColdShards, series: VisitSeries<T>, from: number): Promise<T> {
  const { limits, ports: { clock } } = cold.context
  const { shards, unread, end } = series
  const endMs = clock.monotonicMs() + intervals.coldReplyMs
  const releases = new Map<number, () => void>()
  const state = { goesOn: true, isSlow: false }
  let [place, ahead, visits] = [from, from, 0]
  try {
    for (; state.goesOn && place < shards.length; place++) {
      const [at, need] = [place, needAt(cold, series, place)]
      if (need === null) state.goesOn = atOnce(cold, series, at)
      else if (state.isSlow) unread?.(at)
      else if (at > from && clock.monotonicMs() >= endMs) break
      else {
        const most = Math.min(2 * ++visits, limits.maxColdReads)
        for (
          ahead = Math.max(ahead, at + 1);
          releases.size < most && ahead < shards.length;
          ahead++
        ) {
          const later = needAt(cold, series, ahead)
          if (later !== null) releases.set(ahead, readAhead(cold, shards[ahead] as number, later))
        }
        await visitAt(cold, series, at, need, state)
      }
      releases.get(at)?.()
      releases.delete(at)
    }
  } finally {
    for (const release of releases.values()) release()
  }
  return end(place)
}

/** @returns lets go of what was read */
function readAhead (
  { context, visits, readers, hydrations }: ColdShards,
  shard: number,
  need: Need
): () => void {
  const { table, persister, limits } = context
  let release = (): void => {}
  const isWorthIt = table.isSpilled(shard) && persister.bytesOf(shard) <= limits.maxBlockBytes &&
    visits.waiting < limits.maxColdReads
  if (!isWorthIt) return release
  const released = new Promise<void>(resolve => release = resolve)
  visits.pinned(shard, async () => {
    await (need.kind === 'whole' ? hydrations.add(shard, true) : readers.of(shard))
    await released
  }).catch(() => {}) // its visit meets the same
  return release
}
