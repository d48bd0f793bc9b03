/**
 * Pages of the keys of a shard. The first page of a large shard waits while its keys are put in
 * order, over many turns. A reader that has no time for that is answered without it (SPEC B12).
 */
import type { ShardSet } from '../../../storage/shard-set.js'
import type { Limits } from '../../../engine/limits.js'
import { pageOfUnordered, type KeyOrder, type KeyPage } from '../../../engine/query/key-order.js'
import type { Shard } from '../../../engine/shard.js'
import { inTurns } from '../../../engine/steps.js'
import { turnsOf, type TurnPorts } from '../../../engine/turns.js'
import type { Asked, ReadReply } from '../request-protocol.js'
import type { VisitTerms } from '../../../storage/residency/shard-access.js'
import { WHOLE_SHARD, type Need } from '../../../storage/residency/residency.js'
import { encodeRecords } from '../record-bytes.js'
import { intervals } from '../../../engine/timing.js'

export interface PageContext {
  readonly ports: TurnPorts
  readonly limits: Limits
}

/**
 * @param waitMs for the order, at most. Default: 0
 * @param answer may be called many turns later, and has to check its shard anew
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
  return inTurns(order.filling(), context, { isWanted, goesAhead: true })
    .then(() => turnsOf(ports).run(answer))
}

/** The records that a page needs of its first shard. An oversize one may answer "not yet". */
export function needOfKeys (
  shards: Pick<ShardSet, 'isOversize' | 'incarnationOf'>,
  shard: number,
  asked: Asked<'scan'> | Asked<'export'> | Asked<'find'>,
  limits: Limits
): { readonly need: Need, readonly terms?: VisitTerms<ReadReply<'scan'> | ReadReply<'export'>> } {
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

/** As KeyOrder.page. */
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
