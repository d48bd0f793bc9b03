/** Every queue stays within its bound at every step, and is empty at rest (SPEC B1). */
import type { Limits } from '../../engine/limits.js'
import type { Inside } from '../../node/inside.js'
import { Violation } from '../violation.js'
import { memberHeartbeatsOf } from './member-heartbeats.js'

/** Called after every step of a process, so the check has to be cheap. */
export function checkBounds (
  machine: string,
  inside: Inside | undefined,
  limits: Limits
): void {
  if (inside === undefined) return
  const { messenger, membership, caches, replicas } = inside
  assertWithin(
    machine,
    'requests waiting',
    messenger.requestsWaiting,
    limits.maxRequestsInFlight + limits.maxWritesInFlight
  )
  assertWithin(machine, 'partial messages', messenger.partialMessages, limits.maxPartialMessages)
  assertWithin(
    machine,
    'writes on their way',
    caches.writesInFlight,
    limits.maxWritesInFlight * replicas.size + limits.maxWritesInFlight
  )
  assertWithin(machine, 'members', membership.members.size, limits.maxMembers)
  for (const [cache, { replicator }] of replicas) {
    const { keptBatches, keptBytes, ackWaiters } = replicator.queues
    assertWithin(
      machine,
      `${cache}: kept batches`,
      keptBatches,
      limits.maxResendBatches * replicator.shape.groups
    )
    assertWithin(machine, `${cache}: kept bytes`, keptBytes, limits.maxResendBytes + limits.maxDeltaBytes)
    assertWithin(machine, `${cache}: writers waiting for replicas`, ackWaiters, limits.maxAckWaiters)
    for (const shard of replicator.shards.residents()) {
      const { pendingEntries, deadEntries } = shard
      const maxDead = (limits.minHolesToPack + 1) * shard.liveEntries // SPEC E12
      // Building the message for every shard would cost more than the check.
      if (pendingEntries <= limits.maxPendingEntries && deadEntries <= maxDead) continue
      const where = `shard ${shard.shard} of ${cache}`
      assertWithin(machine, `pending entries in ${where}`, pendingEntries, limits.maxPendingEntries)
      assertWithin(machine, `dead entries in ${where}`, deadEntries, maxDead)
    }
  }
}

/** Describes the non-empty queues of a machine that should be at rest, or returns null. */
export function notAtRest (machine: string, inside: Inside | undefined): string | null {
  if (inside === undefined) return null
  const { messenger, caches, replicas } = inside
  const left: string[] = []
  const note = (what: string, count: number): void => {
    if (count > 0) left.push(`${count} ${what}`)
  }
  note('requests without an answer', messenger.requestsWaiting - memberHeartbeatsOf(messenger))
  note('writes on their way', caches.writesInFlight)
  for (const [cache, replica] of replicas) {
    const { replicator } = replica
    note(`writers of ${cache} that wait for replicas`, replicator.queues.ackWaiters)
    note(`batches of ${cache} heard of and not merged`, replicator.inbox.lag)
    note(`bytes of ${cache} not stored`, replica.unstoredBytes)
    if (replicator.queues.unpublished) left.push(`unpublished deltas of ${cache}`)
    for (const shard of replicator.shards.residents()) {
      note(`pending entries in shard ${shard.shard} of ${cache}`, shard.pendingEntries)
    }
  }
  return left.length === 0 ? null : `${machine}: ${left.join(', ')}`
}

/** Counts that could grow with the number of consumers and clients of a node. */
export interface ResourceCounts {
  readonly timers: number
  readonly cursors: number
  readonly queued: number
}

export function resourceCountsOf (
  { inside, process }: {
    readonly inside: Inside | undefined,
    readonly process: { readonly timers: number } | undefined
  }
): ResourceCounts {
  const { messenger, caches, replicas } = inside ?? {}
  const replicators = [...replicas?.values() ?? []].map(({ replicator }) => replicator)
  return {
    timers: process?.timers ?? 0,
    cursors: replicators.reduce(
      (sum, { shards, held }) =>
        sum + shards.cursors.of(held.all.flatMap(group => shards.topology.shardsOf(group))).length,
      0
    ),
    queued: (messenger?.requestsWaiting ?? 0) + (messenger?.partialMessages ?? 0) +
      (caches?.writesInFlight ?? 0) +
      replicators.reduce((sum, { queues }) => sum + queues.ackWaiters, 0)
  }
}

function assertWithin (machine: string, what: string, value: number, bound: number): void {
  if (value > bound) {
    throw new Violation(
      'queues stay within their bounds',
      `${machine}: ${what}: ${value}, at most ${bound} are allowed`
    )
  }
}
