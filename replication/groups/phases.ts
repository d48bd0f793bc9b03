/**
 * The phases of a placement group at one node, and which event takes it from which phase to which.
 *
 *                    owned             proven
 *     dropped ----------------> syncing ----> ready <-----------+
 *        |                       ^ |          |  ^ |            | owned
 *        | restored        owned | | disowned |  | | disowned   |
 *        v                       | v          |  | +--------> leaving ---> dropped
 *       stray -------------------+ stray      |  | proven       |   handed-over
 *        |  handed-over               cut-off v  |              |
 *        +---------> dropped                  stale <-----------+ cut-off
 *
 *   dropped   the node holds nothing of the group, or no longer does
 *   syncing   an owner that may lack something. Deltas, commits and writes of whole values are
 *             taken, and polls but for those of SPEC T3 and C12. Gets, scans and queries are
 *             refused, for a record that is lacking here may exist. Operations are refused and
 *             passed on: their meaning depends on entries that may be lacking
 *   ready     proven: the node has all that was acknowledged before; everything works
 *   stale     was proven, and met a replica again of which it had not heard for longer than the
 *             failure timeout: each may have taken what the other lacks. As syncing, until the
 *             node has exchanged with that replica. Then it is ready, or leaving where it is no
 *             owner any more. Such a one may be given up before, as a stray. Where the network
 *             was away, and no exchange proves it (reunions.ts), the group is syncing or stray
 *             (left-behind): it waits for the stores of the replicas as after a restart
 *   leaving   proven, and no longer an owner. Everything still works; the group is given up when
 *             each of its owners has proved that it covers the state here, so the last copy is
 *             never dropped
 *   stray     as leaving, and may lack something: refuses what syncing refuses
 *
 * The table names every event in every phase. A phase or an event that is added does not compile
 * before each of its cells says what happens.
 */
import type { Phase } from '../membership/phase-names.js'

/** The phase of a group on this node, with the state that belongs to that phase. */
export type GroupState =
  | { readonly phase: 'dropped' }
  | {
    readonly phase: 'syncing',
    /**
     * Peers that have sent a heartbeat since the sync began. Their earlier ones may be outdated.
     */
    readonly heard: Set<string>,
    /** Peers that have reported since then which stores had the group and are gone. */
    readonly told: Set<string>,
    /** Whether a presence probe since then found no undiscovered peer. */
    allDiscovered: boolean
  }
  | { readonly phase: 'ready' }
  | StaleState
  | { readonly phase: 'leaving' }
  | { readonly phase: 'stray' }

export interface StaleState {
  readonly phase: 'stale'
  /**
   * The replicas that this node has yet to resync with. Each has a deadline on the monotonic clock,
   * and what it may have according to its heartbeat. 'a proof' means that it is in sync, or is
   * stale and so was.
   */
  readonly apart: Map<string, { readonly untilMs: number, has: 'nothing' | 'anything' | 'a proof' }>
  /** Whether a resync was skipped, because the group was about to be dropped. */
  hasSkippedResync?: true
  /** Set if this node has lost the network or was stalled since it was last in sync. */
  outage?: {
    /** The ids of the group's stores that were known to be absent when the outage ended. */
    readonly missing: readonly string[],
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
  | 'proven'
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

const TRANSITIONS: { readonly [phase in PhaseName]: { readonly [event in GroupEvent]: PhaseName } } = {
  dropped: {
    restored: 'stray',
    owned: 'syncing',
    disowned: 'dropped',
    proven: 'dropped',
    'cut-off': 'dropped',
    'left-behind': 'dropped',
    damaged: 'dropped',
    'handed-over': 'dropped'
  },
  syncing: {
    restored: 'syncing',
    owned: 'syncing',
    disowned: 'stray',
    proven: 'ready',
    'cut-off': 'syncing',
    'left-behind': 'syncing',
    damaged: 'syncing',
    'handed-over': 'syncing'
  },
  ready: {
    restored: 'ready',
    owned: 'ready',
    disowned: 'leaving',
    proven: 'ready',
    'cut-off': 'stale',
    'left-behind': 'ready',
    damaged: 'syncing',
    'handed-over': 'ready'
  },
  stale: {
    restored: 'stale',
    owned: 'stale',
    disowned: 'stale',
    proven: 'ready',
    'cut-off': 'stale',
    'left-behind': 'syncing',
    damaged: 'syncing',
    'handed-over': 'dropped'
  },
  leaving: {
    restored: 'leaving',
    owned: 'ready',
    disowned: 'leaving',
    proven: 'leaving',
    'cut-off': 'stale',
    'left-behind': 'leaving',
    damaged: 'stray',
    'handed-over': 'dropped'
  },
  stray: {
    restored: 'stray',
    owned: 'syncing',
    disowned: 'stray',
    proven: 'stray',
    'cut-off': 'stray',
    'left-behind': 'stray',
    damaged: 'stray',
    'handed-over': 'dropped'
  }
}

const INITIAL_STATES: { readonly [phase in PhaseName]: () => Extract<GroupState, { phase: phase }> } = {
  dropped: () => ({ phase: 'dropped' }),
  syncing: () => ({ phase: 'syncing', heard: new Set(), told: new Set(), allDiscovered: false }),
  ready: () => ({ phase: 'ready' }),
  stale: () => ({ phase: 'stale', apart: new Map() }),
  leaving: () => ({ phase: 'leaving' }),
  stray: () => ({ phase: 'stray' })
}

/** The state after the event; the same object when the event changes nothing. */
export function nextState (state: GroupState, event: GroupEvent): GroupState {
  const phase = TRANSITIONS[state.phase][event]
  return phase === state.phase ? state : INITIAL_STATES[phase]()
}
