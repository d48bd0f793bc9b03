/**
 * Shards where replicas have seen less than one consumer's cursor. One replica that is behind is
 * nothing special: the consumer asks another one. Once every holder of a shard is behind, the
 * consumer reports it. If that lasts for too long, the shard is read from the start.
 *
 * Patience does not end while one of the holders was not asked, or may lack something itself. A
 * holder that may lack something is itself waiting for nodes that may have what the consumer saw.
 * Starting over there would show older records.
 */
import { behindPatienceMs } from '../../engine/timing.js'
import type { ConsumerContext } from '../context.js'
import type { ConsumerReport } from './consumer-report.js'
import { LazyMap } from '../../engine/lazy-collections.js'

interface Behind {
  readonly sinceMs: number
  /** Since when no holder was found that may lack something ... */
  provenSinceMs: number
  /** ... and when one answered last: time in which nobody was asked is no patience. */
  answeredMs: number
  /** The holders that were asked and are behind, and whether they may lack something. */
  readonly holders: Map<string, boolean>
  isTold: boolean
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
   * Whether a shard is to be read from the start soon: it has holders, and none of them says that
   * it may lack something.
   */
  get isRunningOut (): boolean {
    const { router } = this.#context
    return [...this.#shards].some(([shard, { holders }]) => {
      const known = router.holders(router.topology.groupOf(shard))
      return known.length > 0 && known.every(holder => holders.get(holder) !== true)
    })
  }

  /** @param mayLack whether the holder may lack something that was acknowledged */
  add (shard: number, holder: string, mayLack: boolean): void {
    const nowMs = this.#context.ports.clock.monotonicMs()
    let behind = this.#shards.get(shard)
    if (behind === undefined) {
      behind = {
        sinceMs: nowMs,
        provenSinceMs: nowMs,
        answeredMs: 0,
        holders: new Map(),
        isTold: false
      }
      this.#shards.set(shard, behind)
    }
    if (mayLack) behind.provenSinceMs = nowMs
    behind.answeredMs = nowMs
    behind.holders.set(holder, mayLack)
  }

  delete (shard: number): void {
    this.#shards.delete(shard)
  }

  /** Reports the shards that all their holders are behind in and that were not reported yet. */
  tell (): void {
    const { router, ports } = this.#context
    const shards: number[] = []
    let sinceMs = Infinity
    for (const [shard, behind] of this.#shards) {
      const holders = router.holders(router.topology.groupOf(shard))
      if (behind.isTold || !holders.every(holder => behind.holders.has(holder))) continue
      behind.isTold = true
      shards.push(shard)
      sinceMs = Math.min(sinceMs, behind.sinceMs)
    }
    this.#report.behind(shards, Math.floor(ports.clock.monotonicMs() - sinceMs))
  }

  /** Takes out and reports those of these shards for which patience is over. */
  takeOutOfPatience (shards: readonly number[]): number[] {
    const { pace, router } = this.#context
    const over = shards.filter(shard => {
      const behind = this.#shards.get(shard)
      const holders = router.holders(router.topology.groupOf(shard))
      return behind !== undefined &&
        holders.every(holder => behind.holders.get(holder) === false) &&
        behind.answeredMs - behind.provenSinceMs >= behindPatienceMs(pace())
    })
    for (const shard of over) this.#shards.delete(shard)
    this.#report.reset(over, 'patience')
    return over
  }
}
