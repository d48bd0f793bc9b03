/**
 * A node that says that it is ready has everything of each placement group that it should hold
 * (SPEC R24): it is past fetching them, and has each record that every holder had and that was
 * never deleted.
 */
import { isEverywhere, replicasOf, type HeldRecord } from './replicas.js'
import { NO_FLOOR } from '../../engine/garbage/floor.js'
import { isProven } from '../../replication/membership/phase-names.js'
import { describe } from '../model.js'
import type { NodeMachine } from '../world/node-machine.js'
import type { Host, Surroundings } from '../world/surroundings.js'
import { heldShardOf } from './shard-contents.js'

const INVARIANT = 'a node that is ready has all that it should hold'

export function checkReady (world: Surroundings, machine: NodeMachine): void {
  const { inside, nodeName, cluster, name } = machine
  for (const [cache, { replicator }] of inside?.replicas ?? []) {
    const { held, shards, topology } = replicator
    for (const group of held.all) {
      if (!held.owners(group).includes(nodeName) || isProven(held.phase(group))) continue
      world.fail(
        INVARIANT,
        `${name} said so while group ${group} is ${held.phase(group) ?? 'dropped'}`
      )
    }
    for (const op of world.model.kept(`${cluster}/${cache}`)) {
      const shard = topology.shardOf(op.key)
      const isOwner = held.owners(topology.groupOf(shard)).includes(nodeName)
      if (!isOwner || heldShardOf(shards, op.key)?.get(op.key) !== undefined) continue
      if (!world.model.isGuaranteed(op) || world.isBegunAnew(cluster, cache, op)) continue
      world.fail(
        INVARIANT,
        `${name} said so and lacks ${op.key}: ${describe(op)}`
      )
    }
  }
}

/**
 * A node has fetched a placement group: it has what all other holders have known for a while (SPEC
 * R20), the records that stay and the deletes that ended an epoch.
 * @returns the first record that it lacks, in words
 */
export function lackAfterFetch (
  world: Surroundings,
  host: Host,
  cache: string,
  group: number
): string | undefined {
  const { inside, cluster, name } = host
  const replicator = inside?.replicas.get(cache)?.replicator
  if (replicator === undefined) return undefined
  const { topology, shards } = replicator
  const place = `${cluster}/${cache}`
  const others = world.hostsOf(cluster).filter(other => other !== host)
  const isKnown = (replica: HeldRecord): boolean => replica.isKnown
  // A node of a new cluster knows nothing of an older one, until that is back and merges with it.
  const { anewSinceMs = 0 } = host
  const kept = world.model.kept(place).filter(({ ackedMs = 0 }) => ackedMs >= anewSinceMs)
  const keys = [...kept.map(({ key }) => key),
    ...anewSinceMs > 0 ? [] : world.model.fields.ended(place)]
  for (const key of keys) {
    const shard = topology.shardOf(key)
    // A delete that was dropped here may stand elsewhere: nothing is lacking.
    if (topology.groupOf(shard) !== group || shards.floor(shard) !== NO_FLOOR) continue
    if (replicasOf([host], cache, key).every(isKnown)) continue
    if (!isEverywhere(replicasOf(others, cache, key), isKnown)) continue
    return `${name} fetched group ${group} of ${place} without ${key}`
  }
  return undefined
}

/**
 * The same by the messages of a world in which each arrives and is answered: nothing is missing
 * that another holder was heard to have published.
 * @param wasLeaving whether the group was proven all along: batches may wait for a cold shard then
 */
export function checkHeard (
  world: Surroundings,
  { inside, cluster, name }: Host,
  cache: string,
  group: number,
  wasLeaving = false
): void {
  const replicator = inside?.replicas.get(cache)?.replicator
  for (const { id, incarnation, caches } of inside?.membership.members.values() ?? []) {
    if (replicator === undefined || caches[cache]?.held.has(group) !== true) continue
    const { state } = replicator.inbox.missing(id, incarnation, group)
    if (state === 'none') continue
    if (wasLeaving && replicator.inbox.judged(id, incarnation, group) !== undefined) continue
    world.fail(
      'a placement group is ready once it has all',
      `${name} may lack what ${id} published of group ${group} of ${cluster}/${cache}`
    )
  }
}
