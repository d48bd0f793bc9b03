/** The parts and figures of one consumer that its other parts work on together. */
import type { ConsumerContext } from '../context.js'
import { BehindShards } from './behind-shards.js'
import { ConsumerReport } from './consumer-report.js'
import { HolderChoice } from './holder-choice.js'
import { Positions } from './positions.js'
import { UnheldGroups } from './unheld-groups.js'

export interface ConsumerScope {
  readonly context: ConsumerContext
  readonly consumerGroup: string
  /** @throws UnavailableError before a node was heard of that runs the cache */
  readonly positions: Positions
  readonly holders: HolderChoice
  readonly unheld: UnheldGroups
  readonly behindShards: BehindShards
  readonly report: ConsumerReport
  /** Aborted when the consumer ends: it waits for no answer any more. */
  readonly ending: AbortSignal
}

export function scopeOf (
  context: ConsumerContext,
  consumerGroup: string,
  ending: AbortSignal
): ConsumerScope {
  const report = new ConsumerReport(context, consumerGroup)
  let positions: Positions | undefined
  return {
    context,
    consumerGroup,
    get positions () {
      return positions ??= new Positions(context.router.topology, context.limits)
    },
    holders: new HolderChoice(context.router),
    unheld: new UnheldGroups(context.router, report),
    behindShards: new BehindShards(context, report),
    report,
    ending
  }
}
