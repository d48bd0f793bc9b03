/** Events between nodes, for metrics, logs and programs that act on them. */
import type { ShardSetEvent } from '../storage/shard-set-context.js'
import type { Phase } from './membership/phase-names.js'

/** Nodes with the same timing. */
export interface TimingOfNodes {
  readonly heartbeatMs: number
  readonly failureTimeoutMs: number
  readonly nodes: readonly string[]
}

/**
 * `outvoted`: a majority agrees against this node, which mends itself. `peer-outvoted`: the same of
 * another node. `no-majority`: nothing is changed. `store`: this node has one thing in memory and
 * another in its store.
 */
export type ScrubVerdict = 'outvoted' | 'peer-outvoted' | 'no-majority' | 'store'

export type ReplicationEvent =
  | ShardSetEvent & { readonly cache: string }
  /** A message was not understood: damaged, of another version, or not shaped as it should be. */
  | { readonly type: 'message-refused', readonly subject: string, readonly reason: string }
  /**
   * Code of this library threw while it took or sent a message, which is dropped: a bug. Or a
   * transport refused to listen on the subject, which is tried again with each heartbeat.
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
   * Nodes are configured with different timing, as in a rolling change: all of them are judged by
   * the largest heartbeat and failure timeout, given here.
   */
  | {
    readonly type: 'timing-differs',
    readonly heartbeatMs: number,
    readonly failureTimeoutMs: number,
    readonly timings: readonly TimingOfNodes[]
  }
  /** All nodes in view have the same timing again. */
  | {
    readonly type: 'timing-agrees',
    readonly heartbeatMs: number,
    readonly failureTimeoutMs: number
  }
  /**
   * The wall clock of this process is more than clockDiffersMs (10 s) ahead of the time that the
   * nodes agree on, or behind it (below 0). Writes go on; correct the clock before a second one is
   * wrong.
   */
  | { readonly type: 'clock-differs', readonly aheadMs: number, readonly from: string }
  /** It is right again. */
  | { readonly type: 'clock-agrees', readonly aheadMs: number, readonly from: string }
  /** Another process runs under this node's name. */
  | { readonly type: 'name-taken', readonly node: string, readonly incarnation: number }
  /** A process that began later has the name of this node: this one hands over, and closes. */
  | { readonly type: 'name-lost', readonly node: string, readonly incarnation: number }
  /** A member runs this cache with other settings; the two do not replicate. */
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
   * Placement groups began without stores that had held them, of these nodes: each was gone for too
   * long, or its node came back with another one, or an operator gave it up. Writes that such a
   * store alone had are lost, unless it comes back after all.
   */
  | {
    readonly type: 'data-lost',
    readonly cache: string,
    readonly groups: readonly number[],
    readonly nodes: readonly string[]
  }
  /** A new cache does not begin before `expectNodes` nodes run it. Reported once. */
  | { readonly type: 'waiting-for-nodes', readonly cache: string, readonly reason: string }
  /**
   * The store of this node has lost records of these placement groups, or may have. They are not
   * served until another replica has repaired them, or an operator has accepted the loss.
   */
  | { readonly type: 'store-damaged', readonly cache: string, readonly groups: readonly number[] }
  /**
   * This node leaves, and the time for it is up (timing.drainTimeoutMs): the others may not have
   * all of these placement groups. They wait for this node's store, unless it was in memory.
   */
  | { readonly type: 'drain-ended', readonly cache: string, readonly groups: readonly number[] }
  /** This node goes by another number of replicas. At a start, `before` is that of its settings. */
  | {
    readonly type: 'replicas-changed',
    readonly cache: string,
    readonly replicas: number,
    readonly before: number
  }
  /** This node goes by other shards: it follows a split or a merge, or several that it missed. */
  | {
    readonly type: 'shards-changed',
    readonly cache: string,
    readonly shards: number,
    readonly before: number
  }
  /** The place of this node was changed while it runs. This is how it stands now. */
  | {
    readonly type: 'place-changed',
    readonly weight: number,
    readonly zone?: string | undefined,
    readonly host?: string | undefined,
    readonly isDrained: boolean
  }
  /**
   * The transport took no more messages, and so many confirmations were dropped within a second.
   * Writes that wait for them are confirmed by equal digests in a heartbeat instead.
   */
  | { readonly type: 'confirmation-dropped', readonly cache: string, readonly count: number }
  /** A peer's batches were missing, were asked for again, and so many of them were merged. */
  | {
    readonly type: 'gap-repaired',
    readonly cache: string,
    readonly node: string,
    readonly batches: number
  }
  /** States differed where no gap had shown, and were exchanged. */
  | {
    readonly type: 'digest-repaired',
    readonly cache: string,
    readonly node: string,
    readonly shards: number
  }
  /**
   * A difference was not mended, placement groups were not fetched, or one was not handed over; it
   * is tried again. Or a holder takes nothing of what this node had in its store, which waits for
   * it no longer: the error says so. `node` is the peer that was asked, and this node itself where
   * a hand-over failed, which asks all holders. Not told where a peer had left or the connection
   * was away.
   */
  | {
    readonly type: 'repair-failed',
    readonly cache: string,
    readonly node: string,
    readonly error: unknown
  }
  /**
   * No consumer of this group has run for timing.consumerGroupIdleMs. It is forgotten in so many
   * placement groups; other nodes tell of the others.
   */
  | {
    readonly type: 'consumer-group-expired',
    readonly cache: string,
    readonly consumerGroup: string,
    readonly groups: number
  }
  /**
   * Work that a node does on its own shards failed, and is tried with the next round: `expiry`
   * unsets what has expired, `tombstones` drops what no replica or consumer needs any more,
   * `roster` writes down which stores hold what, `groups` forgets idle consumer groups,
   * `incarnations` takes ended ones out of state vectors, `scrub` compares contents,
   * `split` puts heirs in the place of their parents.
   */
  | {
    readonly type: 'upkeep-failed',
    readonly cache: string,
    readonly work:
      | 'expiry'
      | 'tombstones'
      | 'roster'
      | 'groups'
      | 'incarnations'
      | 'scrub'
      | 'split',
    readonly error: unknown
  }
  /**
   * Replicas that have seen the same writes have other contents (docs/scrub.md). `nodes` are those
   * that are outvoted, or all that were compared where there is no majority.
   */
  | {
    readonly type: 'scrub-differs',
    readonly cache: string,
    readonly shard: number,
    readonly verdict: ScrubVerdict,
    readonly nodes: readonly string[]
  }
  /**
   * So many records were taken from `node`, and are stored. Where that is this node, its store was
   * written anew from its memory, and no record has changed.
   */
  | {
    readonly type: 'scrub-repaired',
    readonly cache: string,
    readonly shard: number,
    readonly node: string,
    readonly records: number,
    /** Whether consumers are given these records again. */
    readonly isDeliveredAgain: boolean
  }
  /**
   * Offers of another region are heard (`linked`), are not (`silent`), or cannot be followed
   * (`refused`, and `detail` says why). This region goes on in each case (docs/regions.md).
   */
  | {
    readonly type: 'region-link',
    readonly cache: string,
    readonly region: string,
    readonly state: 'linked' | 'silent' | 'refused',
    readonly detail?: string
  }
  /** Another region did not answer, or its answer was refused. It is asked again after a rest. */
  | {
    readonly type: 'region-failed',
    readonly cache: string,
    readonly region: string,
    readonly error: unknown
  }
  /** Entries of ended incarnations were copied. Consumers are given their records again. */
  | {
    readonly type: 'entries-taken-over',
    readonly cache: string,
    readonly shard: number,
    readonly entries: number
  }

export type OnEvent = (event: ReplicationEvent) => void
