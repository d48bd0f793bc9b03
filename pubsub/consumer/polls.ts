/**
 * Sends the polls of one consumer, and prefetches the next page while the program works through a
 * backlog.
 *
 * - At most one page is prefetched, and it moves no position until it is used.
 * - It is used only for the cursors that it was requested with, and only while it is fresh.
 * - A shard that got a hint meanwhile stays dirty.
 * - Replicas are polled round-robin, so the backlog of one does not delay the others.
 */
import { intervals } from '../../engine/timing.js'
import type { CursorText } from '../consumer-state/positions.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import type { RequestBody, PollPage } from '../requests/request-protocol.js'
import type { CheckedOptions } from './options.js'

interface SentPoll extends Pick<RequestBody<'poll'>, 'limit'> {
  readonly shards: ReadonlyArray<readonly [shard: number, at: CursorText | null]>
  readonly replica: string
  readonly pages: Promise<PollPage[]>
}

/** Dirty shards that share a replica, the longest waiting first. */
type DueShards = [holder: string | undefined, shards: number[]]

export type PollOptions = Pick<CheckedOptions, 'filter' | 'batchBytes' | 'prefetch'>

export class Polls {
  readonly #options: PollOptions | undefined
  readonly #scope: ConsumerScope
  #prefetched: SentPoll | undefined
  /** When the last full page was handed over, on the monotonic clock. */
  #fullMs = -Infinity
  /**
   * Whether the program asked for more soon after that. If not, a prefetched page would go stale.
   */
  #isQuick = false
  /** The replicas that were already polled in this round. */
  #polled: readonly string[] = []

  constructor (scope: ConsumerScope, options?: PollOptions) {
    this.#options = options
    this.#scope = scope
  }

  due (): DueShards {
    const due = this.#dueWithout(this.#polled)
    return due[0] === undefined && this.#polled.length > 0 ? this.#dueWithout([]) : due
  }

  #dueWithout (polled: readonly string[]): DueShards {
    const { context: { router: { topology }, limits }, positions, replicas } = this.#scope
    let replica: string | undefined
    const shards: number[] = []
    let bytes = 0
    for (const shard of positions.dirty()) {
      const candidate = replicas.of(topology.groupOf(shard))
      if (candidate === undefined || polled.includes(candidate)) continue
      replica ??= candidate
      if (candidate !== replica) continue
      shards.push(shard)
      bytes += positions.text(shard)?.length ?? 0 // a cursor can list thousands of incarnations
      if (shards.length >= limits.maxShardsPerPoll || bytes >= limits.maxPollCursorBytes) break
    }
    return [replica, shards]
  }

  /**
   * The shards count as clean from now on. A hint that arrives during the poll makes them dirty
   * again.
   */
  ask (replica: string, shards: readonly number[], limit: number): Promise<PollPage[]> {
    const { positions, replicas, context: { ports: { clock } } } = this.#scope
    const polled = this.#polled.includes(replica) ? [replica] : [...this.#polled, replica]
    this.#polled = replicas.areAllAmong(polled) ? [] : polled
    const prefetched = this.#prefetched
    this.#prefetched = undefined
    this.#isQuick = clock.monotonicMs() - this.#fullMs <= intervals.prefetchedMs
    this.#fullMs = -Infinity
    const marked = positions.takeRecordedDirty()
    const fits = this.#isQuick && prefetched?.replica === replica && prefetched.limit === limit &&
      prefetched.shards.every(([shard, at], i) => shard === shards[i] && at === positions.text(shard))
    for (const shard of shards) if (!fits || marked?.has(shard) !== true) positions.markAsked(shard)
    return (fits ? prefetched : this.#send(replica, shards, limit)).pages
  }

  /** Call it when a full page goes to the program. */
  prefetch (limit: number): void {
    const { positions, ending, context: { router, ports: { clock } } } = this.#scope
    this.#fullMs = clock.monotonicMs()
    if (!this.#isQuick || ending.aborted || this.#options?.prefetch === false) return
    const [replica, shards] = this.due()
    if (replica === undefined || replica === router.here) return
    positions.recordDirty()
    this.#prefetched = this.#send(replica, shards, limit)
    this.#prefetched.pages.catch(() => {}) // the error surfaces when the page is used
  }

  #send (replica: string, asked: readonly number[], limit: number): SentPoll {
    const { context: { router: { cache, topology }, requests }, positions, ending } = this.#scope
    const { share, consumerGroup } = this.#scope
    const shards: RequestBody<'poll'>['shards'] = asked.map(shard => [shard, positions.cursor(shard)])
    const terms = share && { terms: share.termsOf(asked) }
    const traces = this.#scope.context.tracing && { traces: true }
    const fence = this.#scope.isWatch ? undefined : { consumerGroup, ...terms, ...traces }
    const { filter, batchBytes = Infinity } = this.#options ?? {}
    const options = { ...filter && { filter }, ...batchBytes < Infinity && { maxBytes: batchBytes } }
    const request = { cache, shape: topology.shape, limit, shards, ...fence, ...options }
    const meter = this.#scope.context.meters?.poll
    const begunMs = meter?.begin() ?? 0
    const asking = requests.ask(replica, 'poll', request, requests.begin({ signal: ending }))
    const reply = meter?.until(begunMs, asking) ?? asking
    const pages = share ? reply.then(all => this.#usable(all)) : reply
    return { replica, limit, shards: asked.map(shard => [shard, positions.text(shard)]), pages }
  }

  #usable (pages: readonly PollPage[]): PollPage[] {
    return pages.filter(({ shard, fencedBy }) => {
      if (fencedBy !== undefined) this.#scope.share?.refused(shard, fencedBy)
      return fencedBy === undefined
    })
  }
}
