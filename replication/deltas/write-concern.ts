/**
 * The write concerns, which say how far a write must get before it is acknowledged.
 *
 * This file defines and validates them. acks.ts does the waiting.
 */
import { describe } from '../../engine/checks/arguments.js'
import { ConfigError } from '../../engine/errors.js'
import type { Pace } from '../../engine/timing.js'

/** A number of replicas: from 1 to the cache's `replicas`, a majority of them, or all. */
export type ReplicaCount = 'majority' | 'all' | number

/**
 * - 'in-sync' (default): every in-sync replica has stored the write, and at least one has. A
 *   replica that does not confirm within the failure timeout drops out until it has caught up.
 * - A number, 'majority' or 'all': that many of the configured replicas have stored it. The write
 *   fails while there are fewer.
 * - 'durable': the node that accepted the write has stored it.
 * - 'buffered': the write is in the memory of that node.
 *
 * A node without a disk stores in memory. It refuses 'durable' and `{ durable: count }`, which
 * counts only replicas that have a disk.
 */
export type WriteConcern =
  | 'in-sync'
  | 'buffered'
  | 'durable'
  | ReplicaCount
  | { readonly durable: ReplicaCount }

export const DEFAULT_CONCERN = 'in-sync' satisfies WriteConcern
/**
 * The default timeout of a write is the failure timeout plus this. A closing node waits as long
 * for its writes.
 */
const WRITE_TIMEOUT_MS = 5000

/**
 * The default timeout of a write. It must exceed the failure timeout, because a write waits that
 * long when a replica dies.
 */
export function defaultWriteTimeoutMs ({ failureTimeoutMs }: Pick<Pace, 'failureTimeoutMs'>) {
  return failureTimeoutMs + WRITE_TIMEOUT_MS
}

/**
 * The least number of replicas that must have a write.
 * @param most the upper bound. Pass Infinity for an accepted write, since the number of replicas
 *   may have been lowered since
 * @throws ConfigError if the write concern is invalid, or needs more replicas than the cache has
 */
export function replicasNeeded (concern: WriteConcern, replicas: number, most = replicas): number {
  if (isNamed(concern)) return 1
  const count = isCountOfDisks(concern) ? concern.durable : concern
  const needed = count === 'majority'
    ? Math.floor(replicas / 2) + 1
    : count === 'all'
    ? replicas
    : count
  if (!Number.isInteger(needed) || needed < 1 || needed > most) {
    throw new ConfigError(
      `write concern ${describeConcern(concern)} cannot be reached. Use 'in-sync', 'buffered', ` +
        `'durable', 'majority', 'all' or a number from 1 to ${replicas} (the cache's ` +
        'replicas), or one of the last three as { durable: 2 }'
    )
  }
  return needed
}

/** Whether the node that accepts a write may have to wait for other nodes. */
export function involvesPeers (concern: WriteConcern): boolean {
  return concern !== 'buffered' && concern !== 'durable'
}

/** Whether one replica can be enough, so that another replica may succeed if one is silent. */
export function mayTryElsewhere (concern: WriteConcern): boolean {
  return isNamed(concern)
}

export function needsDisk (concern: WriteConcern): boolean {
  return concern === 'durable' || typeof concern === 'object'
}

/**
 * Validates and normalizes a write concern. An object is copied, because the caller may change it
 * later. A count of one disk becomes 'durable'.
 * @throws ConfigError as replicasNeeded does
 */
export function checkConcern (concern: WriteConcern, replicas: number): WriteConcern {
  const own = isCountOfDisks(concern) ? { durable: concern.durable } : concern
  return replicasNeeded(own, replicas) === 1 && needsDisk(own) ? 'durable' : own
}

/** Both arguments must come from checkConcern. */
export function isSameConcern (a: WriteConcern, b: WriteConcern): boolean {
  return a === b || (typeof a === 'object' && typeof b === 'object' && a.durable === b.durable)
}

/** For errors, reports and names of batches: `2`, `majority`, `durable 2`. */
export function describeConcern (concern: WriteConcern): string {
  if (isCountOfDisks(concern)) return `durable ${countText(concern.durable)}`
  return isNamed(concern) ? concern : countText(concern)
}

function isNamed (concern: WriteConcern): concern is 'in-sync' | 'buffered' | 'durable' {
  return concern === 'in-sync' || concern === 'buffered' || concern === 'durable'
}

function countText (count: unknown): string {
  return count === 'majority' || count === 'all' || typeof count === 'number'
    ? String(count)
    : describe(count)
}

function isCountOfDisks (concern: WriteConcern): concern is { readonly durable: ReplicaCount } {
  if (typeof concern !== 'object' || concern === null) return false
  const names = Object.keys(concern)
  return names.length === 1 && names[0] === 'durable'
}
