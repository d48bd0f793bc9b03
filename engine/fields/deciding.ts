/** Conflict resolution that several field kinds share. */

/**
 * Decides between two field states, `a` and `b`. The better one supersedes the other only if no
 * field clear can end it and spare the other. Otherwise both stay live, and the better one is read.
 * @param better positive if `a` has the better value, negative if `b` has
 * @param epoch the epoch of `a` minus that of `b`
 * @returns 1 if `a` supersedes `b`, -1 if `b` supersedes `a`, and 0 if both stay
 */
export function decideWinner (better: number, epoch: number, aIsLater: boolean): number {
  if (better === 0) return epoch === 0 ? (aIsLater ? 1 : -1) : Math.sign(epoch)
  return better > 0 === epoch >= 0 || epoch === 0 ? Math.sign(better) : 0
}

/**
 * Keeps the last field state of each name.
 * @param order positive if its first argument comes after its second
 */
export function latestOf<T> (
  fieldStates: readonly T[],
  nameOf: (fieldState: T) => string,
  order: (a: T, b: T) => number
): T[] {
  const latest = new Map<string, T>()
  for (const fieldState of fieldStates) {
    const name = nameOf(fieldState)
    const known = latest.get(name)
    if (known === undefined || order(fieldState, known) > 0) latest.set(name, fieldState)
  }
  return [...latest.values()]
}
