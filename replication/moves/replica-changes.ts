/**
 * Changes the number of replicas of a running cache (SPEC R46). The number and its revision are one
 * register: heartbeats carry it, stores keep it, and the latest revision wins. So one node is
 * asked, and a node that was away follows when it hears any other.
 *
 *   the setting (no revision) --a change here, or a later revision heard or stored--> revised
 *
 *   invariants   the replicas of the shape are changed in place, and only here
 *                no revision is taken from a node with other shards or placement groups
 */
import { ConfigError } from '../../engine/errors.js'
import { isSameTopology } from '../../engine/topology/topology.js'
import type { KeptText } from '../../storage/store.js'
import type { CacheContext } from '../contexts.js'
import { isLaterShape, type ReplicaRevision } from '../membership/cache-shape.js'
import type { Member } from '../membership/heartbeat.js'
import { DRAINED_WEIGHT } from '../membership/placement.js'

export class ReplicaChanges {
  readonly #context: CacheContext
  readonly #kept: KeptText
  readonly #onChanged: () => void
  /** Undefined until the node has joined: one that is refused leaves its store as it was. */
  #isSaved: boolean | undefined

  /** Make it before the other listeners of heartbeats: they go by the number that was heard. */
  constructor (context: CacheContext, kept: KeptText, onChanged: () => void) {
    this.#context = context
    this.#kept = kept
    this.#onChanged = onChanged
    context.membership.onBeat(member => this.#heard(member))
  }

  /** @throws StoreError */
  load (): void {
    const [replicas = 0, revision = 0] = (this.#kept.read() ?? '').split(' ').map(Number)
    if (Number.isSafeInteger(revision)) this.#take({ replicas, revision })
  }

  /** The node has joined. */
  start (): void {
    this.#isSaved = this.#context.shape.revision === undefined
    this.#save()
  }

  /** @throws ConfigError, StoreError; nothing has changed then */
  change (replicas: number): void {
    const { shape, membership } = this.#context
    this.#assertPossible(replicas)
    // Two nodes may make a change without having heard each other. By the time, the later one wins.
    const revision = Math.max((shape.revision ?? 0) + 1, Math.floor(membership.time.nowMs()))
    this.#kept.write(`${replicas} ${revision}`)
    this.#take({ replicas, revision })
  }

  #assertPossible (replicas: number): void {
    const { cache, shape, self, limits, membership } = this.#context
    const others = [...membership.members.values()].filter(({ caches }) => cache in caches)
    const takers = [self, ...others].filter(({ weight = 1 }) => weight > DRAINED_WEIGHT).length
    if (!this.#isInRange(replicas)) {
      throw new ConfigError(
        `replicas must be a number from 1 to ${limits.maxReplicas}, got ${replicas}`
      )
    }
    // Writes that wait for a majority, or for all, would begin to fail.
    if (replicas > shape.replicas && replicas > takers) {
      throw new ConfigError(
        `${replicas} replicas of ${cache} need as many nodes that are not drained, but ` +
          `${self.id} knows only ${takers}. Start more nodes first`
      )
    }
  }

  #isInRange (replicas: number): boolean {
    return Number.isInteger(replicas) && replicas >= 1 &&
      replicas <= this.#context.limits.maxReplicas
  }

  #heard ({ caches: { [this.#context.cache]: theirs } }: Member): void {
    if (theirs !== undefined && isSameTopology(theirs, this.#context.shape)) this.#take(theirs)
    this.#save()
  }

  #take (told: ReplicaRevision): void {
    const { cache, shape, membership, onEvent } = this.#context
    if (!isLaterShape(told, shape) || !this.#isInRange(told.replicas)) return
    const { replicas, revision } = told
    const before = shape.replicas
    Object.assign(shape, { replicas, revision })
    this.#isSaved &&= false
    this.#save()
    membership.selfChanged()
    if (replicas === before) return
    onEvent({ type: 'replicas-changed', cache, replicas, before })
    this.#onChanged()
  }

  #save (): void {
    if (this.#isSaved !== false) return
    const { replicas, revision } = this.#context.shape
    try {
      this.#kept.write(`${replicas} ${revision}`)
      this.#isSaved = true
    } catch {
      // A store that fails says so with its next commit. The next heartbeat tries again.
    }
  }
}
