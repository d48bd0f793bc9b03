/** The nodes in view, as the roster (roster.ts) is told of them. */
import type { BeatId, Having } from './known-store.js'
import type { NodeStore } from './node-stores.js'

/**
 * How much a node in view has of a placement group that it holds: `had-all` where it has had all of
 * it, and stands in for no store that is gone; `partial` where it has something, and not what was
 * there before; `empty` where it may have nothing.
 */
export type RosterHas = 'ready' | 'had-all' | 'partial' | 'empty'

/**
 * How a node stands in a placement group that it serves, or served until it was cut off. It is
 * `unconfirmed` while its store lacks what it has fetched, or it does not hear this node.
 */
export type RosterSync = 'in-sync' | 'unconfirmed' | 'behind'

/** A node in view, as the roster sees it. */
export interface RosterNode {
  readonly store: NodeStore
  /** The incarnation of the node. */
  readonly life: number
  /** The heartbeat that said so. */
  readonly told: BeatId
  readonly groups: ReadonlyMap<number, RosterHas>
  /** Whether it says that it is ready for any group, whatever `groups` makes of that. */
  readonly serves?: boolean
  /** Without the groups that it has yet to fetch. Default: none. */
  readonly sync?: ReadonlyMap<number, RosterSync>
}

/** The part of a group that a store is remembered to have, by what its node says. */
export const HAVING: { readonly [has in RosterHas]: Having } = {
  ready: 'all',
  'had-all': 'all',
  partial: 'part',
  empty: 'unsure'
}

/**
 * The nodes in view that run without the cache, by name: the id of the store that each has of it
 * all the same, null for none, undefined where it does not say.
 */
export type NodesWithout = ReadonlyMap<string, string | null | undefined>
