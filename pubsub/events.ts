/**
 * Events about consumers and the notifications that nodes send them. A consumer's events are
 * emitted in the process that runs it, not on the nodes that it reads from.
 */
export type PubsubEvent =
  /**
   * The send buffer was full, so this node dropped `count` change notifications within a second.
   * Consumers find the changes through heartbeats instead, a little later.
   */
  | { readonly type: 'hint-dropped', readonly cache: string, readonly count: number }
  | ConsumerEvent & { readonly cache: string, readonly consumerGroup: string }

/** The shards of an event: the first `limits.maxStatusItems`, and the number of further ones. */
export interface ShardList {
  readonly shards: readonly number[]
  readonly unlistedShards: number
}

export type ConsumerEvent =
  /**
   * A consumer has its start position in its first `shards` shards: the group's committed cursor in
   * `committedShards` of them, and the start of the shard in the others. It may already have read
   * some placement groups while others had no in-sync replica.
   */
  | { readonly type: 'consumer-started', readonly shards: number, readonly committedShards: number }
  /**
   * Every reachable replica of these shards is behind the consumer's cursor, because a node that
   * had more is gone or unreachable. Each shard is reported once until it is readable again.
   * `forMs` is how long the first of them has been behind.
   */
  | ShardList & { readonly type: 'consumer-behind', readonly forMs: number }
  /**
   * These placement groups have no reachable replica, because their nodes or the connection are
   * down. Each is reported once until it has a replica again. `groups` lists the first
   * `limits.maxStatusItems`, and `unlistedGroups` counts the rest.
   */
  | {
    readonly type: 'consumer-unheld',
    readonly groups: readonly number[],
    readonly unlistedGroups: number
  }
  /** Every placement group has a reachable replica again. `forMs` is how long the outage lasted. */
  | { readonly type: 'consumer-held', readonly forMs: number }
  /**
   * The consumer got an error with this code and is retrying. Reported at most once a second per
   * code, with `times` counting the retries since the last report. `error` and `shards` are from
   * the latest failure. `shards` is empty if the error concerns no particular shard.
   */
  | ShardList & {
    readonly type: 'consumer-retrying',
    readonly code: string,
    readonly times: number,
    readonly error: unknown
  }
  /** These shards are read again from the start. */
  | ShardList & { readonly type: 'consumer-reset', readonly why: ResetReason }
  /** Committing the cursors of these shards failed, at least in part. `commit` rejects too. */
  | ShardList & { readonly type: 'commit-failed', readonly error: unknown }
  /** The shards of a member have changed. `shards` is its new total. */
  | {
    readonly type: 'consumer-assigned',
    readonly member: string,
    readonly gained: ShardList,
    readonly lost: ShardList,
    readonly shards: number
  }
  /** A commit came too late for these shards. Their new member gets the records again. */
  | ShardList & { readonly type: 'commit-fenced' }
  /** The handler of `handle` threw for a key. `attempt` counts its failures in a row. */
  | {
    readonly type: 'handler-threw',
    readonly key: string,
    readonly attempt: number,
    readonly outcome: 'retry' | 'dead-letter' | 'stop',
    readonly error: unknown
  }
  /** A consumer has ended. `error` is set if `why` is 'error'. */
  | { readonly type: 'consumer-ended', readonly why: EndReason, readonly error?: unknown }

/**
 * Why shards are read again from the start.
 *
 * - `floor`: tombstones were purged that the consumer had not read, or that its group may have
 *   missed.
 * - `patience`: for too long no replica could continue from the consumer's cursor, because writes
 *   that it had read were lost.
 * - `group`: another consumer of the group had reset the shards, or the group was removed, so the
 *   last commit had no effect there. The next commit will. Your copy needs no cleanup, and `resets`
 *   does not list these shards.
 */
export type ResetReason = 'floor' | 'patience' | 'group'

/**
 * Why a consumer ended.
 *
 * - `stopped`: the program left the loop or aborted its signal.
 * - `idle`: no change arrived for `stopWhenIdleMs`.
 * - `stalled`: as `idle`, but there are unread shards for which no replica answers.
 * - `closed`: the node or client was closed.
 * - `error`: see the `error` of the event.
 */
export type EndReason = 'stopped' | 'idle' | 'stalled' | 'closed' | 'error'

export type OnPubsubEvent = (event: PubsubEvent) => void
