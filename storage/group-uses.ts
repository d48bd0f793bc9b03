/**
 * Tracks which consumer groups have cursors in each placement group, and when they were last used.
 * It is updated with each cursor change, so it never scans all cursors.
 */

export interface GroupUse {
  /** The number of shards in which the group has a cursor. */
  shards: number
  /** The latest time of use among these cursors, as a version-time; 0 if none has one. */
  usedAt: number
}

const NO_USES: ReadonlyMap<string, GroupUse> = new Map()

export class GroupUses {
  readonly #byGroup = new Map<number, Map<string, GroupUse>>()

  of (group: number): ReadonlyMap<string, Readonly<GroupUse>> {
    return this.#byGroup.get(group) ?? NO_USES
  }

  /** The placement groups in which the consumer group's last use is known and at most `version`. */
  lastUsedUpTo (consumerGroup: string, version: number): number[] {
    const groups: number[] = []
    for (const [group, uses] of this.#byGroup) {
      const usedAt = uses.get(consumerGroup)?.usedAt ?? 0
      if (usedAt > 0 && usedAt <= version) groups.push(group)
    }
    return groups
  }

  /**
   * Notes that a cursor with this `usedAt` was replaced by one without. The last use is then
   * unknown.
   */
  clearUsedAt (group: number, consumerGroup: string, usedAt: number): void {
    const use = this.#byGroup.get(group)?.get(consumerGroup)
    if (use !== undefined && use.usedAt <= usedAt) use.usedAt = 0
  }

  /** @param more the change in the number of cursors that the consumer group has */
  note (group: number, consumerGroup: string, more: number, usedAt = 0): void {
    let uses = this.#byGroup.get(group)
    if (uses === undefined) this.#byGroup.set(group, uses = new Map<string, GroupUse>())
    let use = uses.get(consumerGroup)
    if (use === undefined) uses.set(consumerGroup, use = { shards: 0, usedAt })
    use.shards += more
    use.usedAt = Math.max(use.usedAt, usedAt)
    if (use.shards === 0) uses.delete(consumerGroup)
  }
}
