/**
 * The node names behind the incarnation ids that entries carry (SPEC W9). An id changes with each
 * restart, so every node keeps the names in its store: those of its own ids, and those of the
 * peers that it has heard. The names are for people only. A failure to keep them costs no data.
 */
import * as v from '../../engine/checks/schema.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import type { KeptText } from '../../storage/store.js'

/** The name of the setting in the store. */
export const WRITERS = 'writers'

/** A save blocks the event loop, and new ids of shards may keep coming for a while. */
const SAVE_GAP_MS = 10_000

const Names = v.array(v.tuple([v.number(), v.string()]))
const Saved = v.object({ processes: Names, shards: Names })

export class WriterNames {
  /** The ids of processes, the oldest first. */
  readonly #processes = new Map<number, string>()
  /**
   * Ids that this node drew for single shards, such as one that it gave away and took back. They
   * have their own bound, so that many of them push no process out.
   */
  readonly #shards = new Map<number, string>()
  #isSaved = true
  #nextSaveMs = -Infinity

  constructor (
    private readonly kept: KeptText,
    private readonly clock: Clock,
    private readonly limits: Limits
  ) {
    try {
      const { processes, shards } = v.parse(Saved, JSON.parse(kept.read() ?? ''))
      for (const [id, name] of processes) this.#processes.set(id, name)
      for (const [id, name] of shards) this.#shards.set(id, name)
    } catch {
      // A new store has no names, and damaged ones must not keep the node from starting.
    }
  }

  nameOf (id: number): string | undefined {
    return this.#processes.get(id) ?? this.#shards.get(id)
  }

  addProcess (id: number, name: string): void {
    if (this.#processes.has(id)) return
    this.#add(this.#processes, id, name)
    this.#nextSaveMs = -Infinity
  }

  /** This node has written under the id. */
  addOwn (id: number, name: string): void {
    if (this.nameOf(id) === undefined) this.#add(this.#shards, id, name)
  }

  #add (names: Map<number, string>, id: number, name: string): void {
    names.set(id, name)
    if (names.size > this.limits.maxWriterNames) names.delete(names.keys().next().value as number)
    this.#isSaved = false
  }

  /** Call it before each commit, so that a stored entry has a stored name. */
  save (): void {
    if (this.#isSaved || this.clock.monotonicMs() < this.#nextSaveMs) return
    try {
      this.kept.write(
        JSON.stringify({ processes: [...this.#processes], shards: [...this.#shards] })
      )
      this.#isSaved = true
      this.#nextSaveMs = this.clock.monotonicMs() + SAVE_GAP_MS
    } catch {
      // The commit reports a store that fails, and the next one calls again.
    }
  }
}
