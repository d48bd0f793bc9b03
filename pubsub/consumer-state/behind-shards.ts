/**
 * Tracks the shards in which replicas are behind a consumer's cursor. If one replica is behind, the
 * consumer simply asks another. If all replicas of a shard are behind, it reports that. If this
 * lasts too long, the shard is read again from the start.
 *
 * The timeout cannot expire while some replica has not been asked, or is not in sync. A replica
 * that is not in sync is waiting for nodes that may have what the consumer saw, so starting over
 * there would show older records.
 */
import { behindTimeoutMs } from '../../engine/timing.js'
import type { ConsumerContext } from '../context.js'
import type { ConsumerReport } from './consumer-report.js'
import { LazyMap } from '../../engine/lazy-collections.js'

interface Behind {
  readonly sinceMs: number
  /**
   * When the timeout began: at the first answer, or the last one from a replica that was not in
   * sync.
   */
  inSyncSinceMs: number
  /** When a replica last answered. Time after that does not count towards the timeout. */
  answeredMs: number
  /** The replicas that answered that they are behind, each with true if it was not in sync. */
  readonly replicas: Map<string, boolean>
  isReported: boolean
}

export class BehindShards {
  readonly #context: ConsumerContext
  readonly #report: ConsumerReport
  readonly #shards = new LazyMap<number, Behind>()

  constructor (context: ConsumerContext, report: ConsumerReport) {
    this.#context = context
    this.#report = report
  }

  get size (): number {
    return this.#shards.size
  }

  /**
   * Whether the timeout is running for some shard: the shard has replicas, and none of them has
   * answered that it is not in sync.
   */
  get isTimingOut (): boolean {
    const { router } = this.#context
    return [...this.#shards].some(([shard, { replicas }]) => {
      const known = router.replicas(router.topology.groupOf(shard))
      return known.length > 0 && known.every(replica => replicas.get(replica) !== true)
    })
  }

  /** @param mayLack whether the replica may be missing acknowledged writes */
  add (shard: number, replica: string, mayLack: boolean): void {
    const nowMs = this.#context.ports.clock.monotonicMs()
    let behind = this.#shards.get(shard)
    if (behind === undefined) {
      behind = {
        sinceMs: nowMs,
        inSyncSinceMs: nowMs,
        answeredMs: 0,
        replicas: new Map(),
        isReported: false
      }
      this.#shards.set(shard, behind)
    }
    if (mayLack) behind.inSyncSinceMs = nowMs
    behind.answeredMs = nowMs
    behind.replicas.set(replica, mayLack)
  }

  delete (shard: number): void {
    this.#shards.delete(shard)
  }

  /** Reports the shards in which all replicas are behind, once for each shard. */
  tell (): void {
    const { router, ports } = this.#context
    const shards: number[] = []
    let sinceMs = Infinity
    for (const [shard, behind] of this.#shards) {
      const replicas = router.replicas(router.topology.groupOf(shard))
      if (behind.isReported || !replicas.every(replica => behind.replicas.has(replica))) continue
      behind.isReported = true
      shards.push(shard)
      sinceMs = Math.min(sinceMs, behind.sinceMs)
    }
    this.#report.behind(shards, Math.floor(ports.clock.monotonicMs() - sinceMs))
  }

  /** Removes, reports and returns those of the given shards whose timeout has expired. */
  takeTimedOut (shards: readonly number[]): number[] {
    const { pace, router } = this.#context
    const over = shards.filter(shard => {
      const behind = this.#shards.get(shard)
      const replicas = router.replicas(router.topology.groupOf(shard))
      return behind !== undefined &&
        replicas.every(replica => behind.replicas.get(replica) === false) &&
        behind.answeredMs - behind.inSyncSinceMs >= behindTimeoutMs(pace())
    })
    for (const shard of over) this.#shards.delete(shard)
    this.#report.reset(over, 'patience')
    return over
  }
}
