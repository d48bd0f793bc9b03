/**
 * Joining. A node listens before it sends its first heartbeat, so that settings which contradict
 * the cluster are found before the node has any effect.
 */
import { pause } from '../../engine/base/pause.js'
import { ConfigConflictError } from '../../engine/errors.js'
import { helloLingerMs, joinWaitMs, fullHeartbeatEveryMs } from '../../engine/timing.js'
import type { ClusterContext } from '../../replication/contexts.js'
import { conflictBetween, isCompatibleConfig,
  type CacheShape } from '../../replication/membership/cache-shape.js'
import type { Membership } from '../../replication/membership/membership.js'

/**
 * Requests heartbeats, and waits for as long as the heartbeats of the other nodes may be apart. A
 * node that missed the request may send only a partial heartbeat. Its full heartbeat is then
 * awaited too.
 * @throws ConfigConflictError if a node uses another message format
 */
export async function listenForPeers (context: ClusterContext, membership: Membership): Promise<void> {
  const { timing, ports: { clock, timers } } = context
  membership.hello()
  const startedMs = clock.monotonicMs()
  let leftMs = timing.joinWaitMs
  do {
    await pause(timers, leftMs)
    leftMs = startedMs + joinWaitMs(timing, membership.pace) - clock.monotonicMs()
  } while (leftMs > 0)
  await membership.readAll(timing.requestTimeoutMs) // this process may have been busy meanwhile
  const untilMs = clock.monotonicMs() + fullHeartbeatEveryMs(membership.pace)
  while (membership.hasUndecoded && clock.monotonicMs() < untilMs) {
    await pause(timers, helloLingerMs(membership.pace))
  }
  assertSameRelease(context)
}

/**
 * Waits for the heartbeats of the running nodes, without joining them.
 * @throws ConfigConflictError if a node uses another message format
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
export interface JoiningNode {
  readonly name: string
  readonly cluster: string
  readonly shapes: ReadonlyMap<string, CacheShape>
  /** By cache, the id of its store. */
  readonly stores: ReadonlyMap<string, string>
}

/**
 * @throws ConfigConflictError if the name is taken, or a member runs one of the caches with other
 *   settings or with the same store id. A copied store would be mistaken for its original
 */
export function assertCanJoin (
  { name, cluster, shapes, stores }: JoiningNode,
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
      if (theirs !== undefined && !isCompatibleConfig(mine, theirs)) {
        throw new ConfigConflictError(
          `cache ${cache} has different settings on node ${id}: ` +
            `${conflictBetween(mine, theirs)}. Use the cluster's settings, or another cache ` +
            'name'
        )
      }
    }
  }
}
