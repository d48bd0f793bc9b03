/**
 * A node listens before it speaks: settings that contradict the cluster are found before anything
 * of the node counts.
 */
import { pause } from '../../engine/base/pause.js'
import { ConfigConflictError } from '../../engine/errors.js'
import { answerRestMs, joinWaitMs, wholeEveryMs } from '../../engine/timing.js'
import type { ClusterContext } from '../../replication/contexts.js'
import { conflictBetween, sameShape,
  type CacheShape } from '../../replication/membership/cache-shape.js'
import type { Membership } from '../../replication/membership/membership.js'

/**
 * Says hello, and waits for as long as the heartbeats of the other nodes may be apart. A node
 * that has missed the hello is heard by a partial heartbeat: its whole one is waited for too.
 * @throws ConfigConflictError when one of them has another format
 */
export async function listen (context: ClusterContext, membership: Membership): Promise<void> {
  const { timing, ports: { clock, timers } } = context
  membership.hello()
  const startedMs = clock.monotonicMs()
  let leftMs = timing.joinWaitMs
  do {
    await pause(timers, leftMs)
    leftMs = startedMs + joinWaitMs(timing, membership.pace) - clock.monotonicMs()
  } while (leftMs > 0)
  await membership.readAll(timing.requestTimeoutMs) // this process may have been busy meanwhile
  const untilMs = clock.monotonicMs() + wholeEveryMs(membership.pace)
  while (membership.hasUnread && clock.monotonicMs() < untilMs) {
    await pause(timers, answerRestMs(membership.pace))
  }
  assertSameRelease(context)
}

/**
 * Waits for the heartbeats of the nodes that run, without joining them.
 * @throws ConfigConflictError when one of them has another format
 */
export async function listenForOtherRelease (context: ClusterContext): Promise<void> {
  const { messenger, subjects, timing, ports } = context
  const heartbeats = messenger.on(subjects.heartbeats, 'heartbeat', () => {})
  await pause(ports.timers, timing.joinWaitMs)
  heartbeats.close()
  assertSameRelease(context)
}

function assertSameRelease ({ messenger }: ClusterContext): void {
  const otherRelease = messenger.otherRelease()
  if (otherRelease !== undefined) throw new ConfigConflictError(otherRelease)
}

/** A node that is about to join, and the settings of its caches. */
export interface Newcomer {
  readonly name: string
  readonly cluster: string
  readonly shapes: ReadonlyMap<string, CacheShape>
  /** By cache, the id of its store. */
  readonly stores: ReadonlyMap<string, string>
}

/**
 * @throws ConfigConflictError when the name is taken, or a member runs a cache of the newcomer with
 *   other settings, or with the same store: a copy would pass for the store it was made of
 */
export function assertFits (
  { name, cluster, shapes, stores }: Newcomer,
  { takenBy, members }: Membership
): void {
  if (takenBy !== undefined) {
    throw new ConfigConflictError(
      `node name ${name} is already used by another process of cluster ${cluster}. Choose ` +
        'another name, or stop that process'
    )
  }
  for (const { id, caches } of members.values()) {
    for (const [cache, store] of stores) {
      if (id === name || caches[cache]?.store.id !== store) continue
      throw new ConfigConflictError(
        `cache ${cache}: the data directories of ${name} and ${id} are copies of each other, ` +
          `and ${id} is running. If ${name} has the newer copy, stop ${id}. Otherwise give ` +
          `${name} an empty directory, and it fetches the data from the others. (If ${name} is ` +
          `${id} under a new name, wait until ${id} has left the status of the other nodes.)`
      )
    }
    for (const [cache, mine] of shapes) {
      const theirs = caches[cache]
      if (theirs !== undefined && !sameShape(mine, theirs)) {
        throw new ConfigConflictError(
          `cache ${cache} has different settings on node ${id}: ` +
            `${conflictBetween(mine, theirs)}. Use the cluster's settings, or another cache ` +
            'name'
        )
      }
    }
  }
}
