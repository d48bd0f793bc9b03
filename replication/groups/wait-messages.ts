/** Messages that explain to an operator why a placement group on a node is not in sync. */
import type { CacheContext } from '../contexts.js'
import type { NodeStore } from './roster-state.js'

interface WaitReasons {
  /** Replicas that have returned, and that this node has not resynced with yet. */
  readonly unsynced: readonly string[]
  /** Stores that had the group, and whose nodes are absent. */
  readonly away: readonly NodeStore[]
  /** Stores that had the group, and whose nodes run without the cache. */
  readonly offline: readonly NodeStore[]
  /** Nodes whose stores have lost records of the group that no replica in view has. */
  readonly damaged: readonly string[]
  /** The number of nodes that must still join before the group may start empty. */
  readonly missingNodes: number
  /** Nodes that started at the same time with another config, and how it differs. */
  readonly conflicts: ReadonlyArray<readonly [node: string, difference: string]>
  /**
   * Whether some subscriber does not answer presence probes: a node, or a client that subscribes to
   * everything.
   */
  readonly hasSilent: boolean
}

export function describeWait (
  { cache, self: { id }, expectNodes, membership, messenger, timing }: CacheContext,
  group: number,
  { unsynced, away, offline, damaged, missingNodes, conflicts: [conflict], hasSilent }: WaitReasons
): string {
  const ofCache = `placement group ${group} of ${cache}`
  // The other nodes may be healthy, so it would be wrong to advise giving up their stores.
  if (!messenger.transport.connected) {
    return `${id} has no connection to NATS, so it cannot sync ${ofCache} with the other nodes`
  }
  const otherRelease = messenger.otherRelease(timing.failureTimeoutMs)
  if (otherRelease !== undefined) return `${id} cannot sync ${ofCache}, because ${otherRelease}`
  if (unsynced.length > 0) {
    return `${id} is still fetching the writes to ${ofCache} that ${unsynced.join(', ')} ` +
      'accepted while the nodes could not reach each other'
  }
  if (conflict !== undefined) {
    const [node, difference] = conflict
    return `${id} is waiting for ${node}, which runs ${cache} with different settings ` +
      `(${difference}). Stop the node whose settings are wrong`
  }
  const replaced = away.filter(({ node }) => node === id || membership.members.has(node))
  if (replaced.length > 0) {
    return `${id} is waiting for the previous data directory of ${namesOf(replaced)}, which may ` +
      `have data of ${ofCache}. Start that node on its previous directory. ` +
      lastResort('that directory is gone for good')
  }
  if (away.length > 0) {
    return `${id} is waiting for ${namesOf(away)}, which may have data of ${ofCache}. Start each ` +
      `missing node again. ${lastResort('its disk is gone for good')}`
  }
  if (offline.length > 0) {
    return `${id} is waiting for ${namesOf(offline)}, which may have data of ${ofCache} on disk ` +
      'but was started without that cache. Restart each such node with the cache. ' +
      lastResort('its files are gone for good')
  }
  if (damaged.length > 0) return describeDamage(damaged, ofCache)
  if (missingNodes > 0 && expectNodes === 1) {
    return `${id} is waiting for the other nodes of ${cache}, because its migrated store has ` +
      'only part of the cache. Start them. To give up their records instead, run this node and ' +
      'one more with expectNodes 2'
  }
  if (missingNodes > 0) {
    return `${id} is waiting for ${missingNodes} more node${missingNodes === 1 ? '' : 's'} ` +
      `before it creates the cache ${cache} (expectNodes ${expectNodes}). To run a single node, ` +
      'use --expect-nodes 1'
  }
  const silent = hasSilent
    ? ', and an unidentified process does not answer. The cause may be a slow link, a frozen ' +
      'node, or a NATS client that subscribes to all subjects. If no link is slow, stop that ' +
      'process, or stop waiting for it with millpond forget unknown'
    : ''
  return `${id} is still fetching ${ofCache}${silent}`
}

/** @param groups a description of the placement groups */
export function describeDamage (nodes: readonly string[], groups: string): string {
  return `the store of ${nodes.join(', ')} is damaged, and no running replica can repair ` +
    `${groups}. Restore a backup, or accept the loss with millpond node --salvage or ` +
    `millpond forget ${nodes[0]}`
}

function lastResort (condition: string): string {
  return `Only if ${condition}, run millpond forget: data that no other node has is then lost`
}

function namesOf (stores: readonly NodeStore[]): string {
  return [...new Set(stores.map(({ node }) => node))].join(', ')
}
