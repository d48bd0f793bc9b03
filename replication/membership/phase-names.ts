/**
 * The phases in which a node holds a placement group, as heartbeats name them. The meaning of each,
 * and the events that lead from one to the next, stand in groups/phases.ts. Heartbeats carry
 * the index of a phase, so a change of this list needs a new envelope version.
 */
export const PHASES = ['syncing', 'ready', 'stale', 'leaving', 'stray'] as const
export type Phase = typeof PHASES[number]

/**
 * Whether a replica in this phase has all that was acknowledged: only such a one may say "not
 * found", or take an operation, whose meaning depends on entries that another would lack.
 */
export function isProven (phase: Phase | undefined): boolean {
  return phase === 'ready' || phase === 'leaving'
}

/**
 * Whether the program of this node reads its own replica, rather than ask another holder. A leaving
 * one has all that was acknowledged, but may have been out of touch with a new owner: a ready
 * holder knows better.
 */
export function isReadHere (phase: Phase | undefined): boolean {
  return phase === 'ready'
}

/** The phases of a hand-over. A stale group may be handed over too (HeldGroups.isGoing). */
export function isLeavingOrStray (phase: Phase | undefined): boolean {
  return phase === 'leaving' || phase === 'stray'
}
