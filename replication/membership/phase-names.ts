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

/** The phases of a hand-over. A stale group may be handed over too (HeldGroups.isRunning). */
export function isLeavingOrStray (phase: Phase | undefined): boolean {
  return phase === 'leaving' || phase === 'stray'
}
