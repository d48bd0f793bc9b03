/** The parts and figures of one consumer that its other parts work on together. */
import type { ConsumerContext } from '../context.js'
import { BehindShards } from './behind-shards.js'
import { ConsumerReport } from './consumer-report.js'
import { ReplicaChoice } from './holder-choice.js'
import { Positions } from './positions.js'
import type { MemberShare } from './share.js'
import { UnheldGroups } from './unheld-groups.js'
import type { Topology } from '../../engine/topology/topology.js'

/** The group name of a consumer that has no group. No real group can have this name. */
export const WATCHING = ''

export class ConsumerScope {
  readonly context: ConsumerContext
  readonly consumerGroup: string
  readonly replicas: ReplicaChoice
  readonly unheld: UnheldGroups
  readonly behindShards: BehindShards
  readonly report: ConsumerReport
  /** Aborted when the consumer ends, which cancels its waits for replies. */
  readonly ending: AbortSignal
  /**
   * Whether the program stores its own cursors. The group's cursors then only follow them (SPEC
   * C22).
   */
  hasOwnCursors = false
  /**
   * Whether the program gave its cursors once, for all shards. The positions then survive
   * rebalances.
   */
  hasFixedCursors = false
  /** Undefined until a member has joined, and for a watch of all keys. */
  share: MemberShare | undefined
  #positions: Positions | undefined

  constructor (context: ConsumerContext, consumerGroup: string, ending: AbortSignal) {
    this.context = context
    this.consumerGroup = consumerGroup
    this.ending = ending
    this.report = new ConsumerReport(context, consumerGroup)
    this.replicas = new ReplicaChoice(context.router, context.ports.clock)
    this.unheld = new UnheldGroups(context.router, this.report)
    this.behindShards = new BehindShards(context, this.report)
  }

  /** Whether the consumer has no group. It then neither fetches nor commits cursors (SPEC C31). */
  get isWatch (): boolean {
    return this.consumerGroup === WATCHING
  }

  /** The number of shards that the consumer reads. */
  get shardCount (): number {
    return this.share?.shardCount ?? (this.#positions ?? this.context.router).topology.shape.shards
  }

  /**
   * The cache that the consumer's cursors are valid for.
   * @throws the errors of `positions`
   */
  get home (): { readonly cache: string, readonly topology: Topology } {
    return { cache: this.context.router.cache, topology: this.positions.topology }
  }

  /** Whether the shards were split, and the consumer has yet to follow (SPEC R67). */
  get isBeforeSplit (): boolean {
    return this.positions.topology !== this.context.router.topology
  }

  /** @throws UnavailableError if no node that runs the cache has been discovered yet */
  get positions (): Positions {
    const { router, limits } = this.context
    return this.#positions ??= new Positions(router.topology, limits, this.context.slots.areMany)
  }
}
