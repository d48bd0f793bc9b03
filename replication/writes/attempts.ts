/** Chooses the replica for the next attempt of a write, and the timeout of that attempt. */
import { attemptMs, intervals, type Timing } from '../../engine/timing.js'
import { type WriteConcern } from '../deltas/write-concern.js'
import type { Router } from '../membership/router.js'
import type { OutgoingWrite } from './outgoing-write.js'

export class AttemptPlanner {
  readonly #timing: Timing
  readonly #router: Router

  constructor (timing: Timing, router: Router) {
    this.#timing = timing
    this.#router = router
  }

  replicasOf (outgoing: OutgoingWrite): readonly string[] {
    return this.#router.replicas(this.groupOf(outgoing))
  }

  groupOf (outgoing: OutgoingWrite): number {
    return outgoing.group ??= this.#router.topology.groupOfKey(outgoing.write.key)
  }

  /** Tries each replica once per round, since their order may change between attempts. */
  replicaFor (outgoing: OutgoingWrite, nowMs: number): string | undefined {
    if (this.#router.isUndiscovered) return undefined
    const replicas = outgoing.untriedOf(this.replicasOf(outgoing))
    const [first, followed] = [replicas[0], outgoing.replica]
    const mayFollow = followed !== undefined && followed !== first && replicas.includes(followed)
    // The time is bounded. Continuous writes would follow each other to the old replica for ever,
    // and it could never hand over.
    outgoing.followsSinceMs = mayFollow ? outgoing.followsSinceMs ?? nowMs : undefined
    const follows = nowMs - (outgoing.followsSinceMs ?? -Infinity) <= intervals.maxFollowWritesMs
    const id = follows ? followed : first
    return id === undefined || this.#router.incarnationOf(id) === undefined ? undefined : id
  }

  waitMs (outgoing: OutgoingWrite, nowMs: number): number {
    const { deadlineMs, attempts, concern } = outgoing
    const leftMs = roundUpToStep(deadlineMs - nowMs)
    const replicas = this.replicasOf(outgoing)
    // Another replica may store the write sooner. If all others have failed, a slow disk gets all
    // the remaining time.
    const isLastReplica = concern !== 'buffered' && outgoing.untriedOf(replicas).length <= 1
    if (outgoing.needsAllTime || isLastReplica) return leftMs
    const silentRounds = Math.floor(outgoing.silences / Math.max(1, replicas.length))
    return this.#shareMs(concern, leftMs, replicas.length - attempts, silentRounds)
  }

  #shareMs (concern: WriteConcern, leftMs: number, replicas: number, silentRounds = 0): number {
    const shareMs = attemptMs(this.#timing, leftMs, replicas, silentRounds)
    if (concern !== 'in-sync') return shareMs
    // The replica may have to wait until a silent peer drops out, and then for its own store.
    const neededMs = this.#router.pace.failureTimeoutMs + intervals.storeSlowMs
    return Math.min(leftMs, Math.max(shareMs, neededMs))
  }
}

/** Rounds up, so that writes with nearly the same deadline can share a batch. */
function roundUpToStep (leftMs: number): number {
  const stepMs = intervals.writeWaitStepMs
  return Math.max(1, Math.ceil(leftMs / stepMs) * stepMs)
}
