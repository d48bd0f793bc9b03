/**
 * Keeps state vectors and cursors short, however often nodes restart (SPEC E29, E30).
 *
 *   ended --its entries are taken over--> owns nothing --retired--> in the floor --> in an era
 *
 * The first owner that is ready does it, and the others merge its deltas. Two that do it at once
 * make needless copies, and no more. Each step waits for the replicas and consumer groups that it
 * would reset, until a shard names more than limits.maxWaitingIncarnations.
 *
 * A copy takes the place of its original everywhere, also a damaged one. So a takeover waits for
 * the scrub of its shard, within the same bound (SPEC R38).
 *
 * The first rounds of a life come early: a node that keeps crashing is the one that needs them.
 * Each life begins at another shard, so that short lives come to all of them.
 */
import { hash32 } from '../../engine/base/hash.js'
import { pause } from '../../engine/base/pause.js'
import { piecesOf } from '../../engine/base/pieces.js'
import type { StateVector } from '../../engine/base/state-vector.js'
import { nextEra } from '../../engine/merge/closing-eras.js'
import type { Timer } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import { turnsOf } from '../../engine/turns.js'
import { onlyIfResident } from '../../storage/residency/residency.js'
import type { CacheContext } from '../contexts.js'
import { isOutOfReach } from '../peers/peer-client.js'
import type { LocalWrites } from '../writes/local-writes.js'
import { isFirstOwner } from './first-owner.js'
import { Stability, type StabilityParts } from './stability.js'
import { ColdLooks } from './cold-looks.js'

export interface EndedLivesParts extends StabilityParts {
  readonly writes: Pick<LocalWrites, 'takeUpdate'>
}

/** As Scrub.mayCopy. */
type MayCopy = (shard: number) => Promise<boolean>

/** `unscrubbed`: a takeover is due, and is left until the shard was scrubbed. */
type Shortened = 'done' | 'unscrubbed'

export class EndedLives {
  readonly #context: CacheContext
  readonly #parts: EndedLivesParts
  readonly #mayCopy: MayCopy
  readonly #stability: Stability
  readonly #looks = new ColdLooks()
  #timer: Timer | undefined
  #owedRestMs = 0
  #closed = false

  constructor (context: CacheContext, parts: EndedLivesParts, mayCopy: MayCopy) {
    this.#context = context
    this.#parts = parts
    this.#mayCopy = mayCopy
    this.#stability = new Stability(context, parts)
    parts.held.listen({ taken: () => {}, dropped: () => {}, proven: group => this.#ready(group) })
    this.#plan(intervals.firstLivesLookMs)
  }

  /** A placement group is ready. This life may end before any timer, as the last ones did. */
  #ready (group: number): void {
    if (this.#timer === undefined) return // a round is under way
    if (!this.#context.topology.shardsOf(group).some(shard => this.#isCrowded(shard))) return
    this.#timer.cancel()
    this.#round(intervals.firstLivesLookMs)
  }

  #plan (wantedMs: number): void {
    if (this.#closed) return
    const delayMs = Math.min(wantedMs, this.#context.timing.collectIntervalMs)
    this.#timer = this.#context.ports.timers.after(delayMs, () => this.#round(delayMs * 2))
  }

  #round (nextMs: number): void {
    this.#timer = undefined
    void Promise.resolve().then(() => this.#run()).then(() => this.#plan(nextMs))
  }

  /** Never rejects: what fails is reported, and the next round tries again. */
  async #run (): Promise<void> {
    const { topology, limits, ports } = this.#context
    const turns = turnsOf(ports)
    for (const group of this.#rotated([...this.#parts.held.all])) {
      if (!this.#isInCharge(group) || !this.#parts.shards.cursors.isRead(group)) continue
      const long = topology.shardsOf(group).filter(shard => this.#mayBeLong(shard))
      for (const page of piecesOf(this.#rotated(long), limits.maxShardsPerCollection)) {
        if (!this.#isInCharge(group)) break
        const seen = this.#parts.regions?.leads === false
          ? undefined
          : await this.#stability.seenByReplicas(group, page).catch(this.#failed)
        for (const shard of page) {
          if (this.#parts.shards.isPutOff(shard)) continue
          const shorten = (isScrubbed: boolean) =>
            this.#parts.shards.during(
              shard,
              () => this.#shorten(shard, seen?.get(shard), isScrubbed)
            )
              .catch(this.#failed)
          // Not within `during`: the scrub waits for peers, and may need a guest of its own.
          if (await shorten(false) !== 'unscrubbed' || !await this.#mayCopy(shard)) continue
          if (this.#isInCharge(group)) await shorten(true)
        }
      }
      if (turns.isOver()) await turns.next()
    }
  }

  readonly #failed = (error: unknown): undefined => {
    const { cache, onEvent } = this.#context
    if (this.#closed || isOutOfReach(error)) return
    onEvent({ type: 'upkeep-failed', cache, work: 'incarnations', error })
  }

  #isInCharge (group: number): boolean {
    return !this.#closed && isFirstOwner(this.#context, this.#parts, group)
  }

  #rotated (all: readonly number[]): number[] {
    const first = hash32(all.join(), this.#context.self.incarnation) % all.length
    return [...all.slice(first), ...all.slice(0, first)]
  }

  #isCrowded (shard: number): boolean {
    const found = onlyIfResident(this.#parts.shards.at(shard))
    return found !== undefined && this.#context.limits.maxWaitingIncarnations <
        Math.max(found.loggedIncarnations, found.floor.below.size)
  }

  #mayBeLong (shard: number): boolean {
    const { maxEndedIncarnations, membersPerEra } = this.#context.limits
    const { rows } = this.#parts.shards
    if (rows.has(shard)) {
      const { stateVector, floor } = rows.get(shard)
      const isLong = stateVector.size > maxEndedIncarnations || floor.below.size >= membersPerEra
      return this.#looks.isDue(shard, isLong)
    }
    const found = onlyIfResident(this.#parts.shards.at(shard))
    return found !== undefined &&
      (found.loggedIncarnations > maxEndedIncarnations || found.floor.below.size >= membersPerEra)
  }

  async #shorten (
    shard: number,
    byReplicas: StateVector | undefined,
    isScrubbed: boolean
  ): Promise<Shortened> {
    const { ports, topology, limits } = this.#context
    const { shards, writes } = this.#parts
    const found = onlyIfResident(shards.at(shard))
    const deltas = this.#deltas(shard, byReplicas, isScrubbed)
    let outcome: Shortened = 'done'
    const step = (): boolean => {
      const isSame = onlyIfResident(shards.at(shard)) === found // not dropped and fetched again
      if (!isSame || !this.#isInCharge(topology.groupOf(shard))) return false
      const { done, value: delta } = deltas.next()
      if (done === true) {
        outcome = delta
        return false
      }
      writes.takeUpdate(shard, delta)
      this.#owedRestMs += delta.length / limits.maxTakeoverBytesPerMs
      return true
    }
    while (await turnsOf(ports).run(step)) {
      if (this.#owedRestMs < intervals.takeoverRestMs) continue
      await pause(ports.timers, Math.ceil(this.#owedRestMs))
      this.#owedRestMs = 0
    }
    return outcome
  }

  /** @param byReplicas undefined while a replica is missing */
  *#deltas (
    shard: number,
    byReplicas: StateVector | undefined,
    isScrubbed: boolean
  ): Generator<Uint8Array, Shortened> {
    const { cache, onEvent } = this.#context
    const { shards } = this.#parts
    const isCrowded = this.#isCrowded(shard)
    const seen = isCrowded ? shards.known(shard) : byReplicas
    if (seen === undefined) return 'done'
    const inUse = this.#stability.inUse(shard)
    const ended = new Map(
      [...this.#stability.retirable(shard, seen)].filter(([id]) => !inUse.has(id))
    )
    yield* this.#eras(shard, ended) // the last life may have ended within its takeover
    for (const { delta, entries } of shards.takeOver(shard, ended)) {
      if (!isScrubbed && !isCrowded) return 'unscrubbed'
      onEvent({ type: 'entries-taken-over', cache, shard, entries })
      yield delta
    }
    yield* this.#eras(shard, ended)
    return 'done'
  }

  *#eras (shard: number, ended: StateVector): Generator<Uint8Array, void> {
    const { shards } = this.#parts
    shards.retire(shard, ended, new Set())
    for (let left = shards.floor(shard).below.size; left > 0; left--) {
      const era = nextEra(shards.floor(shard), shards.stateVector(shard), this.#context.limits)
      if (era === null) return
      yield era
    }
  }

  close (): void {
    this.#closed = true
    this.#timer?.cancel()
  }
}
