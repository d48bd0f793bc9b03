/** The parts and figures of one consumer that its other parts work on together. */
import type { ConsumerContext } from '../context.js'
import { BehindShards } from './behind-shards.js'
import { ConsumerReport } from './consumer-report.js'
import { HolderChoice } from './holder-choice.js'
import { Positions } from './positions.js'
import type { MemberShare } from './share.js'
import { UnheldGroups } from './unheld-groups.js'
import type { Topology } from '../../engine/topology/topology.js'

/** In the place of the name of a group, for a consumer that has none. No group is named so. */
export const WATCHING = ''

export class ConsumerScope {
  readonly context: ConsumerContext
  readonly consumerGroup: string
  readonly holders: HolderChoice
  readonly unheld: UnheldGroups
  readonly behindShards: BehindShards
  readonly report: ConsumerReport
  /** Aborted when the consumer ends: it waits for no answer any more. */
  readonly ending: AbortSignal
  /** Whether its program keeps its cursors. Those of the group only follow them (SPEC C22). */
  hasOwnCursors = false
  /** Whether these were given once, for all shards. Its positions then outlast its assignments. */
  hasFixedCursors = false
  /** Undefined until a member has joined, and for a watch of all keys. */
  share: MemberShare | undefined
  #positions: Positions | undefined

  constructor (context: ConsumerContext, consumerGroup: string, ending: AbortSignal) {
    this.context = context
    this.consumerGroup = consumerGroup
    this.ending = ending
    this.report = new ConsumerReport(context, consumerGroup)
    this.holders = new HolderChoice(context.router, context.ports.clock)
    this.unheld = new UnheldGroups(context.router, this.report)
    this.behindShards = new BehindShards(context, this.report)
  }

  /** Whether it has no group: it finds no cursors, and its commits go nowhere (SPEC C31). */
  get isWatch (): boolean {
    return this.consumerGroup === WATCHING
  }

  /** How many it reads. */
  get shardCount (): number {
    return this.share?.shardCount ?? (this.#positions ?? this.context.router).topology.shape.shards
  }

  /** The cache that its cursors are valid for. @throws as `positions` */
  get home (): { readonly cache: string, readonly topology: Topology } {
    return { cache: this.context.router.cache, topology: this.positions.topology }
  }

  /** Whether the shards were split, and the consumer has yet to follow (SPEC R67). */
  get isBeforeSplit (): boolean {
    return this.positions.topology !== this.context.router.topology
  }

  /** @throws UnavailableError before a node was heard of that runs the cache */
  get positions (): Positions {
    const { router, limits } = this.context
    return this.#positions ??= new Positions(router.topology, limits, this.context.slots.areMany)
  }
}
