/**
 * The placement groups that are fetched whole (moves/whole-fetch.ts): a repair beside that would
 * fetch them again. Several fetches may have the same group, so each has marks of its own.
 */
export type FetchMark = 'waits' | 'is fetched'

export class MovingGroups {
  /** By fetch that is under way, the groups that it has yet to bring. */
  readonly fetches = new Set<ReadonlyMap<number, FetchMark>>()
  /** Those that wait because they are large (moves/large-fetches.ts). */
  putOff: ReadonlySet<number> = new Set()

  /** The mark of the fetch that is furthest on; undefined where none has the group. */
  get (group: number): FetchMark | undefined {
    let found: FetchMark | undefined = this.putOff.has(group) ? 'waits' : undefined
    for (const marks of this.fetches) if (found !== 'is fetched') found = marks.get(group) ?? found
    return found
  }

  has (group: number): boolean {
    return this.get(group) !== undefined
  }
}
