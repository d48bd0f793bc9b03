/**
 * The polls of one consumer. While its program works through a backlog, the next page is fetched.
 *
 *   invariants   one page at most is fetched ahead, and it moves no position until it is taken
 *                it is taken only for the cursors that it was asked with, and only while fresh
 *                a shard that was hinted meanwhile stays dirty
 *                holders are asked in turns: the backlog of one does not hold up the others
 */
import { intervals } from '../../engine/timing.js'
import type { CursorText } from '../consumer-state/positions.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import type { Asked, PollPage } from '../requests/request-protocol.js'
import type { CheckedOptions } from './options.js'

interface SentPoll extends Pick<Asked<'poll'>, 'limit'> {
  readonly shards: ReadonlyArray<readonly [shard: number, at: CursorText | null]>
  readonly holder: string
  readonly pages: Promise<PollPage[]>
}

/** Dirty shards that share a holder, the longest waiting first. */
type DueShards = [holder: string | undefined, shards: number[]]

export type PollWishes = Pick<CheckedOptions, 'filter' | 'batchBytes' | 'prefetch'>

export class Polls {
  readonly #wishes: PollWishes | undefined
  readonly #scope: ConsumerScope
  #ahead: SentPoll | undefined
  /** When the last full page was handed over, on the monotonic clock. */
  #fullMs = -Infinity
  /** Whether the program asked for more soon after that. Else a page would wait, and grow old. */
  #isQuick = false
  /** The holders that have had their turn in this round. */
  #hadTurn: readonly string[] = []

  constructor (scope: ConsumerScope, wishes?: PollWishes) {
    this.#wishes = wishes
    this.#scope = scope
  }

  due (): DueShards {
    const due = this.#dueWithout(this.#hadTurn)
    return due[0] === undefined && this.#hadTurn.length > 0 ? this.#dueWithout([]) : due
  }

  #dueWithout (hadTurn: readonly string[]): DueShards {
    const { context: { router: { topology }, limits }, positions, holders } = this.#scope
    let holder: string | undefined
    const shards: number[] = []
    let bytes = 0
    for (const shard of positions.dirty()) {
      const candidate = holders.of(topology.groupOf(shard))
      if (candidate === undefined || hadTurn.includes(candidate)) continue
      holder ??= candidate
      if (candidate !== holder) continue
      shards.push(shard)
      bytes += positions.text(shard)?.length ?? 0 // it names process lives, perhaps thousands
      if (shards.length >= limits.maxShardsPerPoll || bytes >= limits.maxPollCursorBytes) break
    }
    return [holder, shards]
  }

  /** The shards count as clean: a hint that comes during the poll makes them dirty again. */
  ask (holder: string, shards: readonly number[], limit: number): Promise<PollPage[]> {
    const { positions, holders, context: { ports: { clock } } } = this.#scope
    const hadTurn = this.#hadTurn.includes(holder) ? [holder] : [...this.#hadTurn, holder]
    this.#hadTurn = holders.areAllAmong(hadTurn) ? [] : hadTurn
    const ahead = this.#ahead
    this.#ahead = undefined
    this.#isQuick = clock.monotonicMs() - this.#fullMs <= intervals.prefetchedMs
    this.#fullMs = -Infinity
    const marked = positions.takeMarks()
    const fits = this.#isQuick && ahead?.holder === holder && ahead.limit === limit &&
      ahead.shards.every(([shard, at], i) => shard === shards[i] && at === positions.text(shard))
    for (const shard of shards) if (!fits || marked?.has(shard) !== true) positions.markAsked(shard)
    return (fits ? ahead : this.#send(holder, shards, limit)).pages
  }

  /** A full page goes to the program. */
  prefetch (limit: number): void {
    const { positions, ending, context: { router, ports: { clock } } } = this.#scope
    this.#fullMs = clock.monotonicMs()
    if (!this.#isQuick || ending.aborted || this.#wishes?.prefetch === false) return
    const [holder, shards] = this.due()
    if (holder === undefined || holder === router.here) return
    positions.noteMarks()
    this.#ahead = this.#send(holder, shards, limit)
    this.#ahead.pages.catch(() => {}) // it is told where the page is taken
  }

  #send (holder: string, asked: readonly number[], limit: number): SentPoll {
    const { context: { router: { cache, topology }, requests }, positions, ending } = this.#scope
    const { share, consumerGroup } = this.#scope
    const shards: Asked<'poll'>['shards'] = asked.map(shard => [shard, positions.cursor(shard)])
    const terms = share && { terms: share.termsOf(asked) }
    const traces = this.#scope.context.tracing && { traces: true }
    const fence = this.#scope.isWatch ? undefined : { consumerGroup, ...terms, ...traces }
    const { filter, batchBytes = Infinity } = this.#wishes ?? {}
    const wishes = { ...filter && { filter }, ...batchBytes < Infinity && { maxBytes: batchBytes } }
    const request = { cache, shape: topology.shape, limit, shards, ...fence, ...wishes }
    const meter = this.#scope.context.meters?.poll
    const begunMs = meter?.begin() ?? 0
    const asking = requests.ask(holder, 'poll', request, requests.begin({ signal: ending }))
    const reply = meter?.until(begunMs, asking) ?? asking
    const pages = share ? reply.then(all => this.#usable(all)) : reply
    return { holder, limit, shards: asked.map(shard => [shard, positions.text(shard)]), pages }
  }

  #usable (pages: readonly PollPage[]): PollPage[] {
    return pages.filter(({ shard, fencedBy }) => {
      if (fencedBy !== undefined) this.#scope.share?.refused(shard, fencedBy)
      return fencedBy === undefined
    })
  }
}
