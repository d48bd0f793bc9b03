/** The reason why a placement group at a node is not proven, in words for those who run it. */
import type { CacheContext } from '../contexts.js'
import type { NodeStore } from '../roster/node-stores.js'

export interface Lack {
  /** Holders that were met again, and have not been exchanged with since. */
  readonly apart: readonly string[]
  /** Stores that had the group, and whose nodes are not there ... */
  readonly away: readonly NodeStore[]
  /** ... and those whose nodes run without the cache. */
  readonly shelved: readonly NodeStore[]
  /** Nodes whose stores have lost records of the group that no replica in view has. */
  readonly damaged: readonly string[]
  /** Nodes that have to come before the group may begin anew. */
  readonly expected: number
  /** Nodes that began at the same moment with other settings, and how these differ. */
  readonly conflicts: ReadonlyArray<readonly [node: string, difference: string]>
  /** Whether somebody listens who does not answer: a node, or one who hears everything. */
  readonly hasSilent: boolean
}

export function lackOf (
  { cache, self: { id }, expectNodes, membership, messenger, timing }: CacheContext,
  group: number,
  { apart, away, shelved, damaged, expected, conflicts: [conflict], hasSilent }: Lack
): string {
  const ofCache = `placement group ${group} of ${cache}`
  // The others may be well: to give their stores up would be the wrong advice.
  if (!messenger.transport.connected) {
    return `${id} has no connection to NATS, and cannot learn what others have of ${ofCache}`
  }
  const otherRelease = messenger.otherRelease(timing.failureTimeoutMs)
  if (otherRelease !== undefined) return `${id} lacks ${ofCache}, and ${otherRelease}`
  if (apart.length > 0) {
    return `${id} has yet to learn what ${
      apart.join(', ')
    } took of ${ofCache} while they were out ` +
      'of touch'
  }
  if (conflict !== undefined) {
    const [node, difference] = conflict
    return `${id} waits for ${node}, which runs ${cache} with other settings (${difference}): ` +
      'stop the one whose settings are wrong'
  }
  const replaced = away.filter(({ node }) => node === id || membership.members.has(node))
  if (replaced.length > 0) {
    return `${id} waits for the earlier store of ${
      namesOf(replaced)
    }, which may have ${ofCache}: ` +
      'start that node on its earlier data directory, or give that store up with millpond forget'
  }
  if (away.length > 0) {
    return `${id} waits for ${namesOf(away)}, which held ${ofCache}, or may have taken it over: ` +
      'start it again, or give its store up with millpond forget'
  }
  if (shelved.length > 0) {
    return `${id} waits for ${namesOf(shelved)}, which may have ${ofCache} on disk, without ` +
      'running that cache: start each with it, or give its store up with millpond forget'
  }
  if (damaged.length > 0) return damageOf(damaged, ofCache)
  if (expected > 0 && expectNodes === 1) {
    return `${id} waits for the other nodes of ${cache}, because its migrated store has only a ` +
      'part of it: start them. To give their records up, run this and one more node with ' +
      'expectNodes 2'
  }
  if (expected > 0) {
    return `${id} waits for ${expected} more node${expected === 1 ? '' : 's'} before it begins ` +
      `the new cache ${cache} (expectNodes ${expectNodes}); to run a single node, use ` +
      '--expect-nodes 1'
  }
  const silent = hasSilent
    ? ', and an answer is late: a slow link, a frozen node, or a subscriber to all subjects. ' +
      'Where no link is slow, end it, or give it up: millpond forget unknown'
    : ''
  return `${id} is still fetching ${ofCache}${silent}`
}

/** @param groups the placement groups, in words */
export function damageOf (nodes: readonly string[], groups: string): string {
  return `the store of ${nodes.join(', ')} is damaged, and no replica that is up can repair ` +
    `${groups}: restore a backup, or accept the loss with millpond node --salvage or ` +
    `millpond forget ${nodes[0]}`
}

function namesOf (stores: readonly NodeStore[]): string {
  return [...new Set(stores.map(({ node }) => node))].join(', ')
}
