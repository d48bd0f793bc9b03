/** Events between nodes, for metrics, logs and programs that act on them. */
import type { ShardSetEvent } from '../storage/shard-set-context.js'
import type { Phase } from './membership/phases.js'

/** Nodes that have the same heartbeat settings. */
export interface TimingOfNodes {
  readonly heartbeatMs: number
  readonly failureTimeoutMs: number
  readonly nodes: readonly string[]
}

/**
 * What the scrub concluded from a difference between replicas.
 *
 * - `outvoted`: a majority disagrees with this node, which repairs itself.
 * - `peer-outvoted`: a majority disagrees with another node.
 * - `no-majority`: there is no majority, so nothing is changed.
 * - `store`: this node's memory and its store differ.
 */
export type ScrubVerdict = 'outvoted' | 'peer-outvoted' | 'no-majority' | 'store'

export type ReplicationEvent =
  | ShardSetEvent & { readonly cache: string }
  /** A message was dropped because it is damaged, malformed or from another release. */
  | { readonly type: 'message-refused', readonly subject: string, readonly reason: string }
  /**
   * Millpond threw while it received or sent a message, and dropped the message. That is a bug.
   * Also reported if the transport refused a subscription, which is retried with each heartbeat.
   */
  | { readonly type: 'handler-failed', readonly subject: string, readonly error: unknown }
  | { readonly type: 'member-joined', readonly node: string, readonly incarnation: number }
  | {
    readonly type: 'member-left',
    readonly node: string,
    readonly incarnation: number,
    readonly why: 'goodbye' | 'silent' | 'replaced'
  }
  /**
   * Nodes have different heartbeat settings, as during a rolling change. The largest heartbeat
   * interval and failure timeout, given here, apply to all of them.
   */
  | {
    readonly type: 'timing-differs',
    readonly heartbeatMs: number,
    readonly failureTimeoutMs: number,
    readonly timings: readonly TimingOfNodes[]
  }
  /** All reachable nodes have the same heartbeat settings again. */
  | {
    readonly type: 'timing-agrees',
    readonly heartbeatMs: number,
    readonly failureTimeoutMs: number
  }
  /**
   * The wall clock of this process differs from the cluster's time by more than 10 s. `aheadMs` is
   * negative if it is behind. Writes go on, but correct the clock before a second one goes wrong.
   */
  | { readonly type: 'clock-differs', readonly aheadMs: number, readonly from: string }
  /** The wall clock of this process agrees with the cluster's time again. */
  | { readonly type: 'clock-agrees', readonly aheadMs: number, readonly from: string }
  /** Another process runs under this node's name. */
  | { readonly type: 'name-taken', readonly node: string, readonly incarnation: number }
  /** A newer process has taken this node's name, so this node hands over its data and closes. */
  | { readonly type: 'name-lost', readonly node: string, readonly incarnation: number }
  /** Another node runs this cache with different settings, so the two do not replicate. */
  | {
    readonly type: 'config-conflict',
    readonly cache: string,
    readonly node: string,
    readonly detail: string
  }
  | {
    readonly type: 'group-phase',
    readonly cache: string,
    readonly group: number,
    readonly phase: Phase | 'dropped'
  }
  /**
   * Placement groups went on without the stores of these nodes, which had their data. Each store
   * was gone for too long, was replaced by a different one, or was given up by an operator. Writes
   * that only such a store had are lost, unless it comes back.
   */
  | {
    readonly type: 'data-lost',
    readonly cache: string,
    readonly groups: readonly number[],
    readonly nodes: readonly string[]
  }
  /** A new cache is not created until `expectNodes` nodes run it. Reported once. */
  | { readonly type: 'waiting-for-nodes', readonly cache: string, readonly reason: string }
  /**
   * The store of this node has lost records of these placement groups, or may have. They are not
   * served until another replica has repaired them, or an operator has accepted the loss.
   */
  | { readonly type: 'store-damaged', readonly cache: string, readonly groups: readonly number[] }
  /**
   * This node is stopping, and `timing.drainTimeoutMs` passed before other nodes had all data of
   * these placement groups. They wait for this node to return, unless it kept its data in memory.
   */
  | { readonly type: 'drain-ended', readonly cache: string, readonly groups: readonly number[] }
  /** This node applied a new number of replicas. At startup, `before` is the configured number. */
  | {
    readonly type: 'replicas-changed',
    readonly cache: string,
    readonly replicas: number,
    readonly before: number
  }
  /** This node applied a split or merge, or several that it had missed. */
  | {
    readonly type: 'shards-changed',
    readonly cache: string,
    readonly shards: number,
    readonly before: number
  }
  /** The placement settings of this running node were changed. These are the new values. */
  | {
    readonly type: 'place-changed',
    readonly weight: number,
    readonly zone?: string | undefined,
    readonly host?: string | undefined,
    readonly isDrained: boolean
  }
  /**
   * The send buffer was full, so `count` write acknowledgments were dropped within a second. The
   * writes that wait for them are confirmed through heartbeats instead.
   */
  | { readonly type: 'confirmation-dropped', readonly cache: string, readonly count: number }
  /** Batches from `node` were missing and were fetched again. `batches` is the number merged. */
  | {
    readonly type: 'gap-repaired',
    readonly cache: string,
    readonly node: string,
    readonly batches: number
  }
  /** Replicas differed although no batch was known to be missing, and were repaired. */
  | {
    readonly type: 'digest-repaired',
    readonly cache: string,
    readonly node: string,
    readonly shards: number
  }
  /**
   * A repair, fetch or handover of placement groups failed, and will be retried. Also reported if
   * another replica does not accept data that this node recovered from its disk, and this node
   * stops waiting for it; the error says so. `node` is the other node, or this node if a handover
   * failed, since that involves all replicas. Not reported if the cause is a node that left or a
   * lost connection.
   */
  | {
    readonly type: 'repair-failed',
    readonly cache: string,
    readonly node: string,
    readonly error: unknown
  }
  /**
   * No consumer of this group has run for `timing.consumerGroupIdleMs`. This node removed it from
   * `groups` placement groups. Other nodes report the rest.
   */
  | {
    readonly type: 'consumer-group-expired',
    readonly cache: string,
    readonly consumerGroup: string,
    readonly groups: number
  }
  /**
   * A background task failed, and will be retried in its next run. `work` names the task:
   *
   * - `expiry` unsets expired fields.
   * - `tombstones` purges tombstones that no replica or consumer needs any more.
   * - `roster` saves which stores have which placement groups.
   * - `groups` removes idle consumer groups.
   * - `incarnations` removes ended node processes from state vectors.
   * - `scrub` compares replicas.
   * - `split` replaces old shards after a split or merge.
   * - `catalog` opens, deletes or indexes a cache that was changed on the running cluster.
   */
  | {
    readonly type: 'upkeep-failed',
    readonly cache: string,
    readonly work:
      | 'expiry'
      | 'tombstones'
      | 'operations'
      | 'roster'
      | 'groups'
      | 'incarnations'
      | 'catalog'
      | 'scrub'
      | 'split',
    readonly error: unknown
  }
  /**
   * Replicas that have received the same writes have different contents. `nodes` lists those that
   * were outvoted, or all compared nodes if there is no majority.
   */
  | {
    readonly type: 'scrub-differs',
    readonly cache: string,
    readonly shard: number,
    readonly verdict: ScrubVerdict,
    readonly nodes: readonly string[]
  }
  /**
   * The scrub copied `records` records from `node` and stored them. If `node` is this node, it
   * rewrote its store from memory, and no record has changed.
   */
  | {
    readonly type: 'scrub-repaired',
    readonly cache: string,
    readonly shard: number,
    readonly node: string,
    readonly records: number,
    /** Whether these records are delivered to consumers again. */
    readonly isDeliveredAgain: boolean
  }
  /**
   * The link to another region changed its state. Change notifications from there arrive
   * (`linked`), do not arrive (`silent`), or cannot be applied (`refused`, with the reason in
   * `detail`). This region keeps working in every state.
   */
  | {
    readonly type: 'region-link',
    readonly cache: string,
    readonly region: string,
    readonly state: 'linked' | 'silent' | 'refused',
    readonly detail?: string
  }
  /**
   * Another region did not reply, or its reply was refused. The request is retried after a pause.
   */
  | {
    readonly type: 'region-failed',
    readonly cache: string,
    readonly region: string,
    readonly error: unknown
  }
  /**
   * Entries written by ended node processes were rewritten, to keep cursors short. Their records
   * are delivered to consumers again.
   */
  | {
    readonly type: 'entries-taken-over',
    readonly cache: string,
    readonly shard: number,
    readonly entries: number
  }

export type OnEvent = (event: ReplicationEvent) => void
