/**
 * Maps the incarnation ids in entries to node names (SPEC W9). An id changes with each restart, so
 * every node saves the names in its store: those of its own ids, and those of the peers that it has
 * seen. The names are only for display, so losing them costs no data.
 */
import * as v from '../../engine/checks/schema.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import type { StoredSetting } from '../../storage/store.js'

/** The name of the setting in the store. */
export const WRITERS = 'writers'

/** A save blocks the event loop, and new ids of shards may keep coming for a while. */
const SAVE_GAP_MS = 10_000

const NamesById = v.array(v.tuple([v.number(), v.string()]))
const SavedWriterNames = v.object({ processes: NamesById, shards: NamesById })

export class WriterNames {
  /** The ids of processes, the oldest first. */
  readonly #processes = new Map<number, string>()
  /**
   * Ids that this node drew for single shards, such as one that it handed over and later took back.
   * They have a separate bound, so that they cannot evict the ids of processes.
   */
  readonly #shards = new Map<number, string>()
  #isSaved = true
  #nextSaveMs = -Infinity

  constructor (
    private readonly kept: StoredSetting,
    private readonly clock: Clock,
    private readonly limits: Limits
  ) {
    try {
      const { processes, shards } = v.parse(SavedWriterNames, JSON.parse(kept.read() ?? ''))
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

  /** Records an id under which this node has written. */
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
      // The commit reports the failing store, and the next commit calls `save` again.
    }
  }
}
