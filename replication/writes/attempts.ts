/** Which holder the next attempt of a write goes to, and how long that holder may take. */
import { attemptMs, intervals, type Timing } from '../../engine/timing.js'
import { type WriteConcern } from '../deltas/write-concern.js'
import type { Router } from '../membership/router.js'
import type { OutgoingWrite } from './outgoing-write.js'

export class Attempts {
  readonly #timing: Timing
  readonly #router: Router

  constructor (timing: Timing, router: Router) {
    this.#timing = timing
    this.#router = router
  }

  holdersOf (outgoing: OutgoingWrite): readonly string[] {
    return this.#router.holders(this.groupOf(outgoing))
  }

  groupOf (outgoing: OutgoingWrite): number {
    return outgoing.group ??= this.#router.topology.groupOfKey(outgoing.write.key)
  }

  /** Each attempt goes to the next holder, in rounds: meanwhile their order may have changed. */
  holderFor (outgoing: OutgoingWrite, nowMs: number): string | undefined {
    if (this.#router.isUnheard) return undefined
    const holders = outgoing.untriedOf(this.holdersOf(outgoing))
    const [first, followed] = [holders[0], outgoing.holder]
    const mayFollow = followed !== undefined && followed !== first && holders.includes(followed)
    // Writes that never pause would follow for ever, and the old replica could not hand over.
    outgoing.followsSinceMs = mayFollow ? outgoing.followsSinceMs ?? nowMs : undefined
    const follows = nowMs - (outgoing.followsSinceMs ?? -Infinity) <= intervals.maxFollowWritesMs
    const id = follows ? followed : first
    return id === undefined || this.#router.incarnationOf(id) === undefined ? undefined : id
  }

  waitMs (outgoing: OutgoingWrite, nowMs: number): number {
    const { deadlineMs, attempts, concern } = outgoing
    const leftMs = inSteps(deadlineMs - nowMs)
    const holders = this.holdersOf(outgoing)
    // Another holder may store it sooner. Where each other one has failed, a slow disk has all the
    // time.
    const isLastHope = concern !== 'buffered' && outgoing.untriedOf(holders).length <= 1
    if (outgoing.needsAllTime || isLastHope) return leftMs
    const silentRounds = Math.floor(outgoing.silences / Math.max(1, holders.length))
    return this.#shareMs(concern, leftMs, holders.length - attempts, silentRounds)
  }

  #shareMs (concern: WriteConcern, leftMs: number, holders: number, silentRounds = 0): number {
    const shareMs = attemptMs(this.#timing, leftMs, holders, silentRounds)
    if (concern !== 'in-sync') return shareMs
    // The holder may have to wait until a silent replica drops out, and then for its own store.
    const neededMs = this.#router.pace.failureTimeoutMs + intervals.storeSlowMs
    return Math.min(leftMs, Math.max(shareMs, neededMs))
  }
}

/** Writes of nearly the same time share a batch. */
function inSteps (leftMs: number): number {
  const stepMs = intervals.writeWaitStepMs
  return Math.max(1, Math.ceil(leftMs / stepMs) * stepMs)
}
