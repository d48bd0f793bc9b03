/**
 * The placement groups that are fetched whole (moves/whole-fetch.ts): a repair beside that would
 * fetch them again. Several fetches may have the same group, so each has marks of its own.
 */
export type FetchMark = 'waits' | 'is fetched'

export class MovingGroups {
  /** By fetch that is under way, the groups that it has yet to bring. */
  readonly fetches = new Set<ReadonlyMap<number, FetchMark>>()
  /** By join or reunion, those that wait because they are large. */
  readonly putOff = new Set<ReadonlySet<number>>()

  /** The mark of the fetch that is furthest on; undefined where none has the group. */
  get (group: number): FetchMark | undefined {
    let found: FetchMark | undefined
    for (const groups of this.putOff) if (groups.has(group)) found = 'waits'
    for (const marks of this.fetches) if (found !== 'is fetched') found = marks.get(group) ?? found
    return found
  }

  has (group: number): boolean {
    return this.get(group) !== undefined
  }
}
