/**
 * The placement groups that are being fetched in full (moves/whole-fetch.ts). A concurrent repair
 * would fetch them again. Several fetches may include the same group, so each has its own states.
 */
export type FetchState = 'waits' | 'is fetched'

export class MovingGroups {
  /** For each running fetch, the groups that it has not finished. */
  readonly fetches = new Set<ReadonlyMap<number, FetchState>>()
  /** For each join or resync, the groups that were postponed because they are large. */
  readonly postponed = new Set<ReadonlySet<number>>()

  /** The state in the most advanced fetch, or undefined if no fetch includes the group. */
  get (group: number): FetchState | undefined {
    let found: FetchState | undefined
    for (const groups of this.postponed) if (groups.has(group)) found = 'waits'
    for (const marks of this.fetches) if (found !== 'is fetched') found = marks.get(group) ?? found
    return found
  }

  has (group: number): boolean {
    return this.get(group) !== undefined
  }
}
