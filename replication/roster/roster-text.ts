/** The roster as text, as the store of a node keeps it and as one node tells it to another. */
import * as v from '../../engine/checks/schema.js'
import type { DamagedGroups } from './damage.js'
import { UNNAMED_STORES, unknownStore, type Having, type KnownStore } from './known-store.js'
import type { SavedOutOfSync } from './out-of-sync.js'

/** Placement groups by what the store has of them. */
const Groups = v.object({
  all: v.array(v.count),
  part: v.array(v.count),
  unsure: v.array(v.count)
})

const GroupsOfStores = v.optional(v.array(v.tuple([v.string(), v.array(v.count)])), [])

const Saved = v.object({
  stores: v.array(v.object({
    id: v.string(),
    node: v.string(),
    durable: v.boolean(),
    /** Stored rosters may lack it: it was added without a new schema version. */
    lives: v.optional(v.array(v.count), []),
    told: v.tuple([v.number(), v.number()]),
    isLost: v.boolean(),
    isMoved: v.boolean(),
    /**
     * Whether its node was in view when this was written; or when the life before that ended, and
     * never since.
     */
    isNear: v.boolean(),
    groups: Groups
  })),
  migrated: v.optional(v.array(v.count), []),
  /** Of the store of the node that wrote the text. */
  damaged: v.optional(v.array(v.tuple([v.count, v.array(v.string())])), []),
  /** As that node has seen them (out-of-sync.ts). */
  behind: GroupsOfStores,
  dropped: GroupsOfStores
})

/** A store as the text has it. */
export interface SavedStore extends KnownStore {
  readonly isNear: boolean
}

export function rosterText (
  stores: readonly SavedStore[],
  migrated: number[] = [],
  damaged: DamagedGroups = [],
  { behind, dropped }: SavedOutOfSync = { behind: [], dropped: [] }
): string {
  return JSON.stringify({
    ...migrated.length > 0 && { migrated },
    ...damaged.length > 0 && { damaged },
    ...behind.length > 0 && { behind },
    ...dropped.length > 0 && { dropped },
    stores: stores.map(({ told, groups, ...store }) => {
      const those = (which: Having): number[] =>
        [...groups].filter(([, having]) => having === which).map(([group]) => group)
      return {
        ...store,
        told: [told.openedMs, told.count],
        groups: { all: those('all'), part: those('part'), unsure: those('unsure') }
      }
    })
  })
}

/**
 * The roster of a node that does not know its last one: a store without a name may have each group.
 * It is waited for and lost like any other, and `millpond forget unknown` gives it up.
 * @param nowMs by the wall clock: it counts as heard now
 */
export function unknownRoster (groups: Iterable<number>, nowMs: number): string {
  return rosterText([{
    ...unknownStore(UNNAMED_STORES.id, UNNAMED_STORES.node),
    told: { openedMs: nowMs, count: 0 },
    isNear: true,
    groups: new Map([...groups].map(group => [group, 'all']))
  }])
}

/**
 * The stores in a text, the groups that they have from schema 1, and what its writer says of
 * its own damage and of stores that are out of sync.
 * @throws SyntaxError where it cannot be read: nobody would wait for a store that is left out
 */
export function rosterFrom (
  text: string
): { stores: SavedStore[], migrated: number[], damaged: DamagedGroups } & SavedOutOfSync {
  const parsed = v.safeParse(Saved, JSON.parse(text))
  if (!parsed.success) throw new SyntaxError('the list of known stores is malformed')
  const stores = parsed.output.stores.map(({ told: [openedMs, count], groups, ...store }) => ({
    ...store,
    told: { openedMs, count },
    groups: new Map(
      (['unsure', 'part', 'all'] as const).flatMap(having =>
        groups[having].map(group => [group, having] as const)
      )
    )
  }))
  return { ...parsed.output, stores }
}
