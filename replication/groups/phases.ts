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
 *   stale     was proven, and met a holder again of which it had not heard for longer than the
 *             failure timeout: each may have taken what the other lacks. As syncing, until the
 *             node has exchanged with that holder. Then it is ready, or leaving where it is no
 *             owner any more. Such a one may be given up before, as a stray. Where the network
 *             was away, and no exchange proves it (reunions.ts), the group is syncing or stray
 *             (left-behind): it waits for the stores of the holders as after a restart
 *   leaving   proven, and no longer an owner. Everything still works; the group is given up when
 *             each of its owners has proved that it covers the state here, so the last copy is
 *             never dropped
 *   stray     as leaving, and may lack something: refuses what syncing refuses
 *
 * The table names every event in every phase. A phase or an event that is added does not compile
 * before each of its cells says what happens.
 */
import type { Phase } from '../membership/phase-names.js'

/** A group at this node, with what its phase has to remember. */
export type GroupState =
  | { readonly phase: 'dropped' }
  | {
    readonly phase: 'syncing',
    /** Peers heard since it began to sync: what they said before may be older than that. */
    readonly heard: Set<string>,
    /** Peers that said since then which stores had it and are gone. */
    readonly told: Set<string>,
    /** Whether it was found since then that every node is heard. */
    allHeard: boolean
  }
  | { readonly phase: 'ready' }
  | StaleState
  | { readonly phase: 'leaving' }
  | { readonly phase: 'stray' }

export interface StaleState {
  readonly phase: 'stale'
  /**
   * Holders that have yet to be exchanged with: until when each is waited for, on the monotonic
   * clock, and what it may have of the group by its word. A stale holder has had a proof.
   */
  readonly apart: Map<string, { readonly untilMs: number, has: 'nothing' | 'anything' | 'a proof' }>
  /** Whether an exchange was left out, because the group was about to be given up. */
  isPassedOver?: true
  /** Set where this node has lost the network, or stood still, since it was proven. */
  outage?: {
    /** The stores of the group that were known to be absent when it came back, by id. */
    readonly missing: readonly string[],
    /** Whether it has exchanged since then with a holder that was proven. */
    isVouchedFor: boolean
  }
}

export type HeldState = Exclude<GroupState, { phase: 'dropped' }>

export type GroupEvent =
  /** The store of an earlier life of this node had something of the group. */
  | 'restored'
  /** Placement names this node among the owners. */
  | 'owned'
  /** Placement names other owners only. */
  | 'disowned'
  /** All that was acknowledged is here. */
  | 'proven'
  /**
   * A holder was met again that had not been heard for longer than the failure timeout, and may
   * have taken something.
   */
  | 'cut-off'
  /** This node lost its network, and the exchanges that would prove it will not come about. */
  | 'left-behind'
  /** A cold shard has lost entries in the store: the group is as after a restart. */
  | 'damaged'
  /** Every owner proved that it has all that is here. */
  | 'handed-over'

type PhaseName = 'dropped' | Phase

const AFTER: { readonly [phase in PhaseName]: { readonly [event in GroupEvent]: PhaseName } } = {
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

const BEGUN: { readonly [phase in PhaseName]: () => Extract<GroupState, { phase: phase }> } = {
  dropped: () => ({ phase: 'dropped' }),
  syncing: () => ({ phase: 'syncing', heard: new Set(), told: new Set(), allHeard: false }),
  ready: () => ({ phase: 'ready' }),
  stale: () => ({ phase: 'stale', apart: new Map() }),
  leaving: () => ({ phase: 'leaving' }),
  stray: () => ({ phase: 'stray' })
}

/** The state after the event; the same object when the event changes nothing. */
export function after (state: GroupState, event: GroupEvent): GroupState {
  const phase = AFTER[state.phase][event]
  return phase === state.phase ? state : BEGUN[phase]()
}
