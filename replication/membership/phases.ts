/**
 * The phases of a placement group on one node, the transitions between them, and what each allows.
 *
 *                    owned             synced
 *     dropped ----------------> syncing ----> ready <-----------+
 *        |                       ^ |          |  ^ |            | owned
 *        | restored        owned | | disowned |  | | disowned   |
 *        v                       | v          |  | +--------> leaving ---> dropped
 *       stray -------------------+ stray      |  | synced       |   handed-over
 *        |  handed-over               cut-off v  |              |
 *        +---------> dropped                  stale <-----------+ cut-off
 *
 * - `dropped`: the node holds nothing of the group.
 * - `syncing`: the node is an owner, and may lack writes. It accepts deltas, commits and writes of
 *   whole values. It answers polls, except those of SPEC T3 and C12. It refuses gets, scans and
 *   queries, because a record that it lacks may exist. It refuses operations and passes them on,
 *   because their meaning depends on entries that it may lack.
 * - `ready`: the node is in sync, so it has every acknowledged write. Everything works.
 * - `stale`: the node was in sync, and a replica has returned after a silence longer than the
 *   failure timeout. Each may have accepted writes that the other lacks. The node behaves as in
 *   `syncing` until it has resynced with that replica. It is then `ready`, or `leaving` if it is no
 *   longer an owner. In that case it may also drop the group earlier, like a `stray`. If the node
 *   itself had an outage and no resync brings it in sync (replication/groups/readiness.ts), the
 *   event `left-behind` makes it `syncing` or `stray`. It then waits for the stores of the
 *   replicas, as after a restart.
 * - `leaving`: the node is in sync, but no longer an owner. Everything still works. It drops the
 *   group once every owner has confirmed that it has all that is here, so the last copy is never
 *   dropped.
 * - `stray`: like `leaving`, but the node may lack writes. It refuses what `syncing` refuses.
 *
 * The transition table lists every event in every phase, so a new phase or event does not compile
 * until all its cells are filled in.
 */
import type { Write } from '../../engine/write/write.js'

/** The phase of a group on this node, with the state that belongs to that phase. */
export type GroupState =
  | { readonly phase: 'dropped' }
  | SyncingState
  | { readonly phase: 'ready' }
  | StaleState
  | { readonly phase: 'leaving' }
  | { readonly phase: 'stray' }

/** All of this counts from when the group began to sync, because what came before is outdated. */
export interface SyncingState {
  readonly phase: 'syncing'
  /** The peers that have sent a heartbeat. */
  readonly sentHeartbeat: Set<string>
  /** The peers that have reported which stores had the group and are gone. */
  readonly sentRoster: Set<string>
  /** Whether a presence probe has found no undiscovered peer. */
  allDiscovered: boolean
}

export interface StaleState {
  readonly phase: 'stale'
  /**
   * The replicas that this node has yet to resync with. Each has a deadline on the monotonic clock,
   * and what it may have according to its heartbeat. `all` means that it is in sync, or is stale
   * and so was.
   */
  readonly awaited: Map<string, { readonly untilMs: number, has: 'nothing' | 'some' | 'all' }>
  /** Whether a resync was skipped, because the group was about to be dropped. */
  hasSkippedResync?: true
  /** Set if this node has lost the network or was stalled since it was last in sync. */
  outage?: {
    /** The ids of the group's stores that were known to be absent when the outage ended. */
    readonly absent: readonly string[],
    /** Whether this node has since resynced with a replica that was in sync. */
    hasInSyncSource: boolean
  }
}

export type HeldState = Exclude<GroupState, { phase: 'dropped' }>

export type GroupEvent =
  /** The store has data of the group from an earlier incarnation of this node. */
  | 'restored'
  /** Placement names this node among the owners. */
  | 'owned'
  /** Placement names other owners only. */
  | 'disowned'
  /** This node has every acknowledged write. */
  | 'synced'
  /**
   * A replica has returned after a silence longer than the failure timeout, and may have accepted
   * writes.
   */
  | 'cut-off'
  /**
   * This node had a network outage, and the resyncs that would bring it in sync will not happen.
   */
  | 'left-behind'
  /** A cold shard has lost entries in the store. The group is treated as after a restart. */
  | 'damaged'
  /** Every owner has confirmed that it has all that is here. */
  | 'handed-over'

type PhaseName = 'dropped' | Phase

const TRANSITIONS: {
  readonly [phase in PhaseName]: { readonly [event in GroupEvent]: PhaseName }
} = {
  dropped: {
    restored: 'stray',
    owned: 'syncing',
    disowned: 'dropped',
    synced: 'dropped',
    'cut-off': 'dropped',
    'left-behind': 'dropped',
    damaged: 'dropped',
    'handed-over': 'dropped'
  },
  syncing: {
    restored: 'syncing',
    owned: 'syncing',
    disowned: 'stray',
    synced: 'ready',
    'cut-off': 'syncing',
    'left-behind': 'syncing',
    damaged: 'syncing',
    'handed-over': 'syncing'
  },
  ready: {
    restored: 'ready',
    owned: 'ready',
    disowned: 'leaving',
    synced: 'ready',
    'cut-off': 'stale',
    'left-behind': 'ready',
    damaged: 'syncing',
    'handed-over': 'ready'
  },
  stale: {
    restored: 'stale',
    owned: 'stale',
    disowned: 'stale',
    synced: 'ready',
    'cut-off': 'stale',
    'left-behind': 'syncing',
    damaged: 'syncing',
    'handed-over': 'dropped'
  },
  leaving: {
    restored: 'leaving',
    owned: 'ready',
    disowned: 'leaving',
    synced: 'leaving',
    'cut-off': 'stale',
    'left-behind': 'leaving',
    damaged: 'stray',
    'handed-over': 'dropped'
  },
  stray: {
    restored: 'stray',
    owned: 'syncing',
    disowned: 'stray',
    synced: 'stray',
    'cut-off': 'stray',
    'left-behind': 'stray',
    damaged: 'stray',
    'handed-over': 'dropped'
  }
}

const INITIAL_STATES: {
  readonly [phase in PhaseName]: () => Extract<GroupState, { phase: phase }>
} = {
  dropped: () => ({ phase: 'dropped' }),
  syncing: () => ({
    phase: 'syncing',
    sentHeartbeat: new Set(),
    sentRoster: new Set(),
    allDiscovered: false
  }),
  ready: () => ({ phase: 'ready' }),
  stale: () => ({ phase: 'stale', awaited: new Map() }),
  leaving: () => ({ phase: 'leaving' }),
  stray: () => ({ phase: 'stray' })
}

/** The state after the event; the same object when the event changes nothing. */
export function nextState (state: GroupState, event: GroupEvent): GroupState {
  const phase = TRANSITIONS[state.phase][event]
  return phase === state.phase ? state : INITIAL_STATES[phase]()
}

/**
 * Heartbeats carry a phase as an index into PHASES, so changing that list needs a new envelope
 * version.
 */
export const PHASES = ['syncing', 'ready', 'stale', 'leaving', 'stray'] as const
export type Phase = typeof PHASES[number]

/**
 * Whether a replica in this phase has every acknowledged write. Only such a replica may answer "not
 * found", or accept an operation, whose meaning depends on the entries that it has seen.
 */
export function isInSync (phase: Phase | undefined): boolean {
  return phase === 'ready' || phase === 'leaving'
}

/**
 * Whether local reads use this node's own replica, instead of asking another one. A leaving replica
 * has every acknowledged write, but may have been out of contact with a new owner, so a ready one
 * is preferred.
 */
export function isReadHere (phase: Phase | undefined): boolean {
  return phase === 'ready'
}

/** The phases of a hand-over. A stale group may be handed over too (HeldGroups.isHandingOver). */
export function isLeavingOrStray (phase: Phase | undefined): boolean {
  return phase === 'leaving' || phase === 'stray'
}

/**
 * Whether a replica in this phase accepts the write. One that is still fetching refuses operations
 * and old events.
 *
 * The meaning of an operation depends on the entries that the replica has seen: an increment might
 * land in an epoch that has ended, and a removal would find nothing to remove. Such a replica also
 * lacks the GC horizon, which is the only trace of the deletes that supersede an old event.
 * @param oldest the version below which an event is old
 */
export function acceptsWrite (phase: Phase | undefined, write: Write, oldest: number): boolean {
  const { operations, version, stamp, takesForgotten, row } = write
  const isOld = version < oldest && version !== stamp && row.shape.set > 0 &&
    takesForgotten !== true
  return phase !== undefined && (isInSync(phase) || (operations === undefined && !isOld))
}
