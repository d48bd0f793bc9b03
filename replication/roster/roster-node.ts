/** The nodes in view, as input to the roster. */
import type { HeartbeatId, Completeness } from './known-store.js'
import type { NodeStore } from './node-stores.js'

/**
 * How much a node in view has of a placement group that it holds.
 * - `had-all`: it has had the whole group, but does not replace an absent store.
 * - `partial`: it has some writes, but not the earlier data.
 * - `empty`: it may have nothing.
 */
export type RosterHas = 'ready' | 'had-all' | 'partial' | 'empty'

/**
 * A node's sync state in a placement group that it serves, or served until it was cut off. It is
 * `unconfirmed` while its store lacks what it has fetched, or while it gets no heartbeats from this
 * node.
 */
export type RosterSync = 'in-sync' | 'unconfirmed' | 'behind'

/** A node in view, as the roster sees it. */
export interface RosterNode {
  readonly store: NodeStore
  /** The incarnation of the node. */
  readonly life: number
  /** The heartbeat that this information is from. */
  readonly told: HeartbeatId
  readonly groups: ReadonlyMap<number, RosterHas>
  /** Whether it reports being ready for any group, even if `groups` does not count it as ready. */
  readonly serves?: boolean
  /** Leaves out the groups that it has yet to fetch. Default: none. */
  readonly sync?: ReadonlyMap<number, RosterSync>
}

/** Maps what a node reports about a group to what the roster remembers about its store. */
export const COMPLETENESS: { readonly [has in RosterHas]: Completeness } = {
  ready: 'all',
  'had-all': 'all',
  partial: 'part',
  empty: 'unsure'
}

/**
 * The nodes in view that run without the cache, by name. The value is the id of the node's offline
 * store of the cache, null if it has none, or undefined if it does not report that.
 */
export type NodesWithoutCache = ReadonlyMap<string, string | null | undefined>
