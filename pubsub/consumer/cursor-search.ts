/**
 * Fetches the committed cursors of the group when a consumer starts (SPEC C8), and when a member
 * gains shards.
 *
 *   a placement group:   unknown --an in-sync replica returns its cursors--> read from there
 *
 * A replica that is not in sync may have old cursors and old records, and would move the consumer
 * group back. If a store is offline, waiting for an in-sync replica can take minutes. So the search
 * runs in the background while the other placement groups are read.
 */
import { timeSlicerOf } from '../../engine/turns.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import type { StartCursors } from './start-cursors.js'
import type { Commits } from './commits.js'
import type { ShardReader } from './shard-reader.js'
import { Wake } from './wake.js'
import { LazySet } from '../../engine/lazy-collections.js'
import { onAbort } from '../../engine/calls/on-abort.js'
import { passToChildren } from '../../engine/topology/heirs.js'
import type { Topology } from '../../engine/topology/topology.js'

export interface CursorSearchParts {
  readonly commits: Pick<Commits, 'read'>
  readonly beginning: Pick<StartCursors, 'settle'>
  readonly reader: Pick<ShardReader, 'resume'>
  /** Called when more placement groups can be read, and when the search has failed. */
  readonly onChange: () => void
}

export class CursorSearch {
  readonly #scope: ConsumerScope
  readonly #parts: CursorSearchParts
  /** The shards that a member has gained, and whose cursors it is waiting for. */
  readonly #gained = new LazySet<number>()
  #isSearching = false
  #committedShards = 0
  #failure: { readonly error: unknown } | undefined

  constructor (scope: ConsumerScope, parts: CursorSearchParts) {
    this.#scope = scope
    this.#parts = parts
  }

  /**
   * Searches until all cursors are known, or the consumer ends.
   * @param gained default: all shards
   */
  begin (gained?: readonly number[]): void {
    const { positions, context: { router: { topology } } } = this.#scope
    for (const shard of gained ?? []) this.#gained.add(shard)
    positions.awaitCursors(gained?.map(shard => topology.groupOf(shard)))
    if (this.#isSearching) return
    this.#isSearching = true
    const pauses = new Wake(this.#scope.context.ports.timers)
    const stop = onAbort(this.#scope.ending, () => pauses.end())
    this.#search(pauses).finally(stop).catch((error: unknown) => {
      this.#failure = { error }
      this.#parts.onChange()
    })
  }

  follow (topology: Topology): void {
    passToChildren(topology, this.#gained)
  }

  forget (shard: number): void {
    this.#gained.delete(shard)
  }

  /** @throws the non-retryable error that ended the search */
  assertNotFailed (): void {
    if (this.#failure !== undefined) throw this.#failure.error
  }

  async #search (pauses: Wake): Promise<void> {
    const { context: { slots }, positions, report, ending } = this.#scope
    while (!ending.aborted) {
      await slots.run(ending, () => this.#askOnce())
      if (positions.unknownGroups.size === 0) {
        this.#isSearching = false
        report.started(this.#scope.shardCount, this.#committedShards)
        return
      }
      await pauses.sleep(slots.retryMs)
    }
  }

  async #askOnce (): Promise<void> {
    const { context: { ports, router: { topology } }, positions, unheld, share, ending } =
      this.#scope
    const { commits, beginning, reader, onChange } = this.#parts
    const turns = timeSlicerOf(ports)
    // If the shards were split or merged meanwhile, the cursors are fetched again.
    const isOutdated = (): boolean => this.#scope.isBeforeSplit || positions.topology !== topology
    unheld.look()
    const [asked, then] = [[...positions.unknownGroups], share?.held]
    // A shard that the member lost and regained meanwhile may have a later cursor.
    const isAwaited = (shard: number): boolean =>
      share === undefined || (this.#gained.has(shard) && share.has(shard, then))
    const found = await commits.read(asked, undefined, { isStart: true })
    if (isOutdated()) return onChange()
    const unasked = new Set(found.left)
    const answered = asked.filter(group => !unasked.has(group))
    const begun = await beginning.settle(answered, found.cursors, isAwaited)
    const committed = new Map(found.cursors)
    for (const [shard, cursor] of begun.cursors) {
      if (turns.isOverSampled()) await turns.next()
      if (!isAwaited(shard) || isOutdated()) continue
      if (reader.resume(shard, cursor) && committed.get(shard) === cursor) this.#committedShards++
    }
    if (isOutdated()) return onChange()
    const left = new Set([...found.left, ...begun.left])
    if (left.size === asked.length || ending.aborted) return
    const known = new Set(asked.filter(group => !left.has(group)))
    for (const shard of [...this.#gained]) {
      if (known.has(topology.groupOf(shard)) && isAwaited(shard)) this.#gained.delete(shard)
    }
    for (const shard of this.#gained) known.delete(topology.groupOf(shard))
    // Start at a random shard, or jobs that end after one batch would only ever read the first busy
    // one.
    const chance = committed.size === 0 ? 0 : ports.random.uint32()
    positions.markKnownExcept([...positions.unknownGroups].filter(group => !known.has(group)), chance)
    onChange()
  }
}
