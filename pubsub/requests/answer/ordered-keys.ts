/**
 * Pages of the keys of a shard. The first page of a large shard waits while the keys are sorted,
 * over many time slices. If the reader has no time for that, the page is built without the sorted
 * order (SPEC B12).
 */
import type { ShardSet } from '../../../storage/shard-set.js'
import type { Limits } from '../../../engine/limits.js'
import { pageOfUnordered, type KeyOrder, type KeyPage } from '../../../engine/query/key-order.js'
import type { Shard } from '../../../engine/shard.js'
import { runInSlices } from '../../../engine/steps.js'
import { timeSlicerOf, type SlicerPorts } from '../../../engine/turns.js'
import type { RequestBody, ReadReply } from '../request-protocol.js'
import type { ColdReadOptions } from '../../../storage/residency/shard-access.js'
import { WHOLE_SHARD, type RecordsNeeded } from '../../../storage/residency/residency.js'
import { encodeRecords } from '../record-bytes.js'
import { intervals } from '../../../engine/timing.js'

export interface PageContext {
  readonly ports: SlicerPorts
  readonly limits: Limits
}

/**
 * @param waitMs the longest time to wait for the sorting. Default: 0
 * @param answer may be called many time slices later, so it has to check its shard again
 */
export function onceOrdered<T> (
  context: PageContext,
  order: KeyOrder | undefined,
  { waitMs = 0 }: { readonly waitMs?: number | undefined },
  answer: () => T
): T | Promise<T> {
  if (order === undefined || order.isWhole || waitMs < intervals.minOrderWaitMs) return answer()
  const { ports, ports: { clock } } = context
  const untilMs = clock.monotonicMs() + waitMs
  const isWanted = (): boolean => clock.monotonicMs() < untilMs
  return runInSlices(order.filling(), context, { isWanted, hasPriority: true })
    .then(() => timeSlicerOf(ports).run(answer))
}

/**
 * Which records of its first shard a page needs loaded. For an oversize shard, the reply may be
 * "not ready yet".
 */
export function needOfKeys (
  shards: Pick<ShardSet, 'isOversize' | 'incarnationOf'>,
  shard: number,
  asked: RequestBody<'scan'> | RequestBody<'export'> | RequestBody<'find'>,
  limits: Limits
): { readonly need: RecordsNeeded, readonly terms?: ColdReadOptions<ReadReply<'scan'> | ReadReply<'export'>> } {
  const { after, waitMs = 0 } = asked
  if ('where' in asked || !shards.isOversize(shard)) return { need: WHOLE_SHARD }
  const incarnation = shards.incarnationOf(shard)
  const unfinished = () =>
    'limit' in asked
      ? { records: encodeRecords([]), more: true, followed: 0, next: after, isReading: true }
      : { records: [], resets: [], incarnation, hasTombstones: false, forgotten: 0, more: true }
  return {
    need: { kind: 'page', after, most: 'limit' in asked ? asked.limit : limits.maxWritesPerBatch },
    terms: {
      timeoutMs: Math.min(Math.max(waitMs, intervals.minOrderWaitMs), intervals.coldWaitMs),
      unfinished
    }
  }
}

/** Like KeyOrder.page, but also works while the keys are not sorted. */
export function keysAbove (
  shard: Shard | undefined,
  after: string | null,
  most: number,
  isWanted: (key: string) => boolean = () => true
): KeyPage {
  const order = shard?.keyOrder()
  return order?.isWhole === true
    ? order.page(after, most, isWanted)
    : pageOfUnordered([...shard?.index.keys() ?? []], after, most, isWanted)
}
