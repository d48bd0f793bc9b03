/** The roster as JSON text, which a node saves in its store and sends to other nodes. */
import * as v from '../../engine/checks/schema.js'
import type { DamagedGroups } from './damage.js'
import { UNNAMED_STORES, unknownStore, type Completeness, type KnownStore } from './known-store.js'
import type { SavedOutOfSync } from './out-of-sync.js'

/** Placement groups, by how much of them the store has. */
const SavedGroups = v.object({
  all: v.array(v.count),
  part: v.array(v.count),
  unsure: v.array(v.count)
})

const SavedGroupsOfStores = v.optional(v.array(v.tuple([v.string(), v.array(v.count)])), [])

const SavedRoster = v.object({
  stores: v.array(v.object({
    id: v.string(),
    node: v.string(),
    durable: v.boolean(),
    /** Stored rosters of the same schema version may lack this. */
    lives: v.optional(v.array(v.count), []),
    told: v.tuple([v.number(), v.number()]),
    isLost: v.boolean(),
    isMoved: v.boolean(),
    /**
     * Whether its node was in view when this was written. It is also true if the node was in view
     * when the writer's previous incarnation ended, and has not been seen since.
     */
    isNear: v.boolean(),
    groups: SavedGroups
  })),
  migrated: v.optional(v.array(v.count), []),
  /** The damage in the store of the node that wrote the text. */
  damaged: v.optional(v.array(v.tuple([v.count, v.array(v.string())])), []),
  /** As observed by that node (see OutOfSync). */
  behind: SavedGroupsOfStores,
  dropped: SavedGroupsOfStores
})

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
      const those = (which: Completeness): number[] =>
        [...groups].filter(([, completeness]) => completeness === which).map(([group]) => group)
      return {
        ...store,
        told: [told.openedMs, told.count],
        groups: { all: those('all'), part: those('part'), unsure: those('unsure') }
      }
    })
  })
}

/**
 * The roster for a node that has lost its own: an unidentified store may have every group. That
 * store is waited for like any other, and `millpond forget unknown` gives it up.
 * @param nowMs the wall clock time. The store counts as last seen then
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
 * Parses a roster: its stores, the groups migrated from schema 1, the writer's own damage, and the
 * stores that it found out of sync.
 * @throws SyntaxError if the text is malformed. Skipping a store is unsafe, because no node would
 *   wait for it
 */
export function rosterFrom (
  text: string
): { stores: SavedStore[], migrated: number[], damaged: DamagedGroups } & SavedOutOfSync {
  const parsed = v.safeParse(SavedRoster, JSON.parse(text))
  if (!parsed.success) throw new SyntaxError('the list of known stores is malformed')
  const stores = parsed.output.stores.map(({ told: [openedMs, count], groups, ...store }) => ({
    ...store,
    told: { openedMs, count },
    groups: new Map(
      (['unsure', 'part', 'all'] as const).flatMap(completeness =>
        groups[completeness].map(group => [group, completeness] as const)
      )
    )
  }))
  return { ...parsed.output, stores }
}
