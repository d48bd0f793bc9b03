/**
 * Changes the number of replicas of a running cache (SPEC R46). The number and its revision form a
 * last-writer-wins register, which heartbeats carry and stores keep. So it is enough to ask one
 * node, and a node that was offline follows at the first heartbeat of any other.
 *
 *   configured (no revision) --changed here, or a later revision received or stored--> revised
 *
 * Invariants:
 * - `replicas` in the cache config is changed in place, and only by this class.
 * - No revision is accepted from a node with different shards or placement groups.
 */
import { ConfigError } from '../../engine/errors.js'
import { isSameTopology } from '../../engine/topology/topology.js'
import type { StoredSetting } from '../../storage/store.js'
import type { CacheContext } from '../contexts.js'
import { hasNewerReplicas, type ReplicaRevision } from '../membership/cache-shape.js'
import type { Member } from '../membership/heartbeat.js'
import { DRAINED_WEIGHT } from '../membership/placement.js'

export class ReplicaChanges {
  readonly #context: CacheContext
  readonly #kept: StoredSetting
  readonly #onChanged: () => void
  /** Undefined until the node has joined, so that a rejected node leaves its store unchanged. */
  #isSaved: boolean | undefined

  /** Create it before the other heartbeat listeners, because they use the updated number. */
  constructor (context: CacheContext, kept: StoredSetting, onChanged: () => void) {
    this.#context = context
    this.#kept = kept
    this.#onChanged = onChanged
    context.membership.onHeartbeat(member => this.#onHeartbeat(member))
  }

  /** @throws StoreError */
  load (): void {
    const [replicas = 0, revision = 0] = (this.#kept.read() ?? '').split(' ').map(Number)
    if (Number.isSafeInteger(revision)) this.#adopt({ replicas, revision })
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
    // Two nodes may make changes concurrently. The revision is a timestamp, so the later one wins.
    const revision = Math.max((shape.revision ?? 0) + 1, Math.floor(membership.time.nowMs()))
    this.#kept.write(`${replicas} ${revision}`)
    this.#adopt({ replicas, revision })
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

  #onHeartbeat ({ caches: { [this.#context.cache]: theirs } }: Member): void {
    if (theirs !== undefined && isSameTopology(theirs, this.#context.shape)) this.#adopt(theirs)
    this.#save()
  }

  #adopt (received: ReplicaRevision): void {
    const { cache, shape, membership, onEvent } = this.#context
    if (!hasNewerReplicas(received, shape) || !this.#isInRange(received.replicas)) return
    const { replicas, revision } = received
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
      // A failing store is reported at its next commit. The next heartbeat tries again.
    }
  }
}
