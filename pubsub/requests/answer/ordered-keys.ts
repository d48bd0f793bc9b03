/**
 * Pages of the keys of a shard. The first page of a large shard waits while its keys are put in
 * order, over many turns. A reader that has no time for that is answered without it (SPEC B12).
 */
import type { Limits } from '../../../engine/limits.js'
import { pageOfUnordered, type KeyOrder, type KeyPage } from '../../../engine/query/key-order.js'
import type { Shard } from '../../../engine/shard.js'
import { inTurns } from '../../../engine/steps.js'
import { turnsOf, type TurnPorts } from '../../../engine/turns.js'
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
