/**
 * Which consumer groups have cursors in each placement group, and when they were in use last. It is
 * kept up to date with each cursor that changes: nothing has to look at all cursors for it.
 */

export interface GroupUse {
  /** In how many shards it has a cursor. */
  shards: number
  /** The latest date among them, a version-time; 0 where none has one. */
  usedAt: number
}

const NOBODY: ReadonlyMap<string, GroupUse> = new Map()

export class GroupUses {
  readonly #byGroup = new Map<number, Map<string, GroupUse>>()

  of (group: number): ReadonlyMap<string, Readonly<GroupUse>> {
    return this.#byGroup.get(group) ?? NOBODY
  }

  /** The placement groups in which the consumer group has a date, and no later one than this. */
  datedUpTo (consumerGroup: string, version: number): number[] {
    const groups: number[] = []
    for (const [group, uses] of this.#byGroup) {
      const usedAt = uses.get(consumerGroup)?.usedAt ?? 0
      if (usedAt > 0 && usedAt <= version) groups.push(group)
    }
    return groups
  }

  /** A cursor of this date has given way to one without it. The group counts as undated then. */
  undate (group: number, consumerGroup: string, usedAt: number): void {
    const use = this.#byGroup.get(group)?.get(consumerGroup)
    if (use !== undefined && use.usedAt <= usedAt) use.usedAt = 0
  }

  /** @param more by how many the cursors of the consumer group have become more */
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
