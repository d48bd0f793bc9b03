/**
 * A node never gives up a store on disk by itself, so a healed world needs a simulated operator.
 */
import type { NodeMachine } from './node-machine.js'

/** The operator steps in this long after the world was healed. */
export const OPERATOR_MS = 8000

/**
 * Runs `forget` for each store that a node waits for and no machine has any more, and accepts the
 * damage that no replica can repair.
 * @param nodes all nodes that should run in one cluster
 */
export function giveUpDestroyed (nodes: readonly NodeMachine[]): void {
  if (!nodes.every(({ up }) => up)) return
  for (const { process, inside } of nodes) {
    for (const [cache, { replicator }] of inside?.replicas ?? []) {
      const { roster, held } = replicator
      const existing = nodes.map(it =>
        it.inside?.replicas.get(cache)?.replicator.describe().store.id
      )
      const named = held.all.filter(group => held.waitsEverywhere(group)).flatMap(group => [
        ...roster.awaited(group).filter(({ id, durable }) => durable && !existing.includes(id))
          .map(({ id }) => id),
        ...roster.damagedAt(group)
      ])
      for (const store of new Set(named)) process?.enter(() => void replicator.giveUpStore(store))
    }
  }
}
