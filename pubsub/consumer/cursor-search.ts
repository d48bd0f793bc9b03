/**
 * Looks for the cursors that a consumer's group has committed, when the consumer starts (SPEC C8).
 *
 *   a placement group:   unknown --a proven holder tells its cursors--> read from there
 *
 * A holder that is not proven may have old cursors and old records, and would take the consumer
 * group back. The wait for a proven one can last minutes, where a store is away. So the search goes
 * on beside the reading of the other placement groups.
 */
import { turnsOf } from '../../engine/turns.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import type { Beginning } from './beginning.js'
import type { Commits } from './commits.js'
import type { ShardReader } from './shard-reader.js'
import { Wake } from './wake.js'
import { onAbort } from '../../engine/calls/on-abort.js'

export interface CursorSearchParts {
  readonly commits: Pick<Commits, 'read'>
  readonly beginning: Pick<Beginning, 'settle'>
  readonly reader: Pick<ShardReader, 'resume'>
  /** Is called when more placement groups can be read, and when the search has failed. */
  readonly onNews: () => void
}

export class CursorSearch {
  readonly #scope: ConsumerScope
  readonly #parts: CursorSearchParts
  #committedShards = 0
  #failure: { readonly error: unknown } | undefined

  constructor (scope: ConsumerScope, parts: CursorSearchParts) {
    this.#scope = scope
    this.#parts = parts
  }

  /** Searches until all cursors are known, or the consumer ends. */
  begin (): void {
    this.#scope.positions.awaitCursors()
    const pauses = new Wake(this.#scope.context.ports.timers)
    const stop = onAbort(this.#scope.ending, () => pauses.end())
    this.#search(pauses).finally(stop).catch((error: unknown) => {
      this.#failure = { error }
      this.#parts.onNews()
    })
  }

  /** @throws the error that ended the search: trying again does not mend it */
  assertGoing (): void {
    if (this.#failure !== undefined) throw this.#failure.error
  }

  async #search (pauses: Wake): Promise<void> {
    const { context: { router, slots }, positions, report, ending } = this.#scope
    while (!ending.aborted) {
      await slots.run(ending, () => this.#askOnce())
      if (positions.unknownGroups.size === 0) {
        report.started(router.topology.shape.shards, this.#committedShards)
        return
      }
      await pauses.sleep(slots.retryMs)
    }
  }

  async #askOnce (): Promise<void> {
    const { context: { ports }, positions, unheld, ending } = this.#scope
    const { commits, beginning, reader, onNews } = this.#parts
    const turns = turnsOf(ports)
    unheld.look()
    const asked = [...positions.unknownGroups]
    const found = await commits.read(asked, undefined, { isStart: true })
    const unasked = new Set(found.left)
    const begun = await beginning.settle(asked.filter(group => !unasked.has(group)), found.cursors)
    const committed = new Map(found.cursors)
    for (const [shard, cursor] of begun.cursors) {
      if (turns.isOverAtLast()) await turns.next()
      if (reader.resume(shard, cursor) && committed.get(shard) === cursor) this.#committedShards++
    }
    const left = [...found.left, ...begun.left]
    if (left.length === asked.length || ending.aborted) return
    positions.knowAllBut(left)
    onNews()
  }
}
