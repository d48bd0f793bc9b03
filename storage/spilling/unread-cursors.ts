/**
 * Committed cursors are read after the start, by placement group (SPEC S19): at once if a caller
 * needs them, and otherwise one placement group after the other.
 *
 * Invariant: no cursor of a placement group is returned or changed before all of them were read.
 */
import { DamageError } from '../../engine/cold/block-reads.js'
import type { SpillingContext } from './spilling-context.js'
import { UnavailableError } from '../../engine/errors.js'
import { eachInSteps, runInSlices } from '../../engine/steps.js'

export interface UnreadCursorParts {
  readonly unread: Set<number>
  readonly restore: (shard: number, consumerGroup: string, cursor: Uint8Array) => void
  readonly mend: () => Promise<void>
}

/** Decoding a cursor takes as long as processing this many entries. */
const ITEMS_PER_CURSOR = 8

export class UnreadCursors {
  /** The placement groups whose cursors were not read yet. */
  readonly groups: Set<number>
  readonly #context: SpillingContext
  readonly #parts: UnreadCursorParts
  readonly #reading = new Map<number, Promise<void>>()

  constructor (context: SpillingContext, parts: UnreadCursorParts) {
    this.#context = context
    this.#parts = parts
    this.groups = parts.unread
  }

  /** @throws StoreError; UnavailableError if the node closes */
  async read (groups: Iterable<number>): Promise<void> {
    for (const group of groups) {
      if (!this.groups.has(group)) continue
      const reading = this.#reading.get(group) ??
        this.#read(group).finally(() => this.#reading.delete(group))
      this.#reading.set(group, reading)
      await reading
    }
  }

  /** Reads all remaining groups, unless a read is in progress. */
  sweep (): void {
    if (this.#reading.size === 0) this.read(this.groups).catch(this.#context.onFailed)
  }

  async #read (group: number): Promise<void> {
    const { cold, topology, limits, onEvent, isRunning } = this.#context
    const { restore, mend } = this.#parts
    const isWanted = (): boolean => this.groups.has(group)
    const all = [...topology.parentsOf(group), ...topology.shardsOf(group)]
    for (let left = all; left.length > 0 && isWanted();) {
      const asked = left.slice(0, limits.maxItemsPerStep)
      const page = await cold.cursors(asked) ?? await mend().then(() => cold.cursors(asked))
      if (page === undefined) {
        throw new DamageError(`the committed cursors of placement group ${group} are damaged`)
      }
      for (const damage of page.damaged) onEvent({ type: 'shard-damaged', ...damage })
      const steps = eachInSteps(
        page.cursors,
        limits,
        row => restore(row.shard, row.consumerGroup, row.cursor),
        () => ITEMS_PER_CURSOR
      )
      await runInSlices(steps, this.#context, { isWanted, hasPriority: true })
      if (!isRunning()) throw new UnavailableError('this node is closing')
      left = left.slice(page.shards)
    }
    this.groups.delete(group)
  }
}
