/**
 * A node that reports ready has all data of each placement group that it should hold (SPEC R24). It
 * has finished fetching, and has each record that was on every replica and was never deleted.
 */
import { isEverywhere, replicasOf, type HeldRecord } from './replicas.js'
import { NO_HORIZON } from '../../engine/garbage/floor.js'
import { isInSync } from '../../replication/membership/phase-names.js'
import { describe } from '../model.js'
import type { NodeMachine } from '../world/node-machine.js'
import type { Host, Environment } from '../world/surroundings.js'
import { heldShardOf } from './shard-contents.js'

const READY_INVARIANT = 'a node that is ready has all that it should hold'

export function checkReady (world: Environment, machine: NodeMachine): void {
  const { inside, nodeName, cluster, name } = machine
  for (const [cache, { replicator }] of inside?.replicas ?? []) {
    const { held, shards, topology } = replicator
    for (const group of held.all) {
      if (!held.owners(group).includes(nodeName) || isInSync(held.phase(group))) continue
      world.fail(
        READY_INVARIANT,
        `${name} said so while group ${group} is ${held.phase(group) ?? 'dropped'}`
      )
    }
    for (const op of world.model.kept(`${cluster}/${cache}`)) {
      const shard = topology.shardOf(op.key)
      const isOwner = held.owners(topology.groupOf(shard)).includes(nodeName)
      if (!isOwner || heldShardOf(shards, op.key)?.get(op.key) !== undefined) continue
      if (!world.model.isGuaranteed(op) || world.isBegunAnew(cluster, cache, op)) continue
      world.fail(
        READY_INVARIANT,
        `${name} said so and lacks ${op.key}: ${describe(op)}`
      )
    }
  }
}

/**
 * Checks a node that has just fetched a placement group. It must have what all other replicas have
 * known for a while (SPEC R20): the permanent records, and the deletes that ended an epoch.
 * @returns a description of the first record that it lacks
 */
export function missingAfterFetch (
  world: Environment,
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
  // A node that started a new cluster knows nothing of the old one until that returns and the two
  // merge.
  const { anewSinceMs = 0 } = host
  const kept = world.model.kept(place).filter(({ ackedMs = 0 }) => ackedMs >= anewSinceMs)
  const keys = [...kept.map(({ key }) => key),
    ...anewSinceMs > 0 ? [] : world.model.fields.ended(place)]
  for (const key of keys) {
    const shard = topology.shardOf(key)
    // A tombstone that was purged here may still exist elsewhere, and that is not missing data.
    if (topology.groupOf(shard) !== group || shards.horizon(shard) !== NO_HORIZON) continue
    if (replicasOf([host], cache, key).every(isKnown)) continue
    if (!isEverywhere(replicasOf(others, cache, key), isKnown)) continue
    return `${name} fetched group ${group} of ${place} without ${key}`
  }
  return undefined
}

/**
 * Checks a completed fetch by batch numbers, in a world where every message arrives and is
 * answered: the node lacks no batch that it knows another replica to have published.
 * @param wasLeaving whether the group was in sync all along, in which case batches may be waiting
 *   for a cold shard
 */
export function checkPublishedBatches (
  world: Environment,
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
