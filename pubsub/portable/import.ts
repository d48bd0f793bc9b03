/**
 * Merges an export into a cache (SPEC I6). Its entries keep their times, so they win and lose
 * against what is there as they would have, and a second import changes no record.
 *
 *   head --> entries and compacted tombstones --> end --> the positions of consumer groups
 *
 * Nothing is passed over: an item that cannot be used ends the import. All before it is stored.
 */
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { messageOf } from '../../engine/base/thrown.js'
import type { CallOptions } from '../../engine/calls/call.js'
import { describe, isPlainObject } from '../../engine/checks/plain.js'
import * as v from '../../engine/checks/schema.js'
import { decodeCursor, startOf } from '../../engine/cursor.js'
import { MillpondError, ValueError } from '../../engine/errors.js'
import { intervals } from '../../engine/timing.js'
import { timeSlicerOf } from '../../engine/turns.js'
import { commitsOf } from '../consumer/commits.js'
import { pausedShardsOf } from '../admin/pause-group.js'
import { checkGroup } from '../consumer/options.js'
import type { ConsumerContext } from '../context.js'
import { entryOf, EXPORT_FORMAT, tombstonesIn, type Exported,
  type ExportedEntry } from './exported.js'
import { ImportBatches, type BatchesParts, type ImportedItem } from './import-batches.js'
import { ImportLog } from './import-log.js'

/** Options of `import`. `timeoutMs` applies to each batch, and defaults to 30,000. */
export interface ImportOptions extends CallOptions {
  /** Skips all entries up to and including those of this key. Default: nothing is skipped. */
  readonly after?: string
  /** How many replicas must have stored each record. Default: all in-sync replicas. */
  readonly stores?: number
  /**
   * Called with the progress after each batch. If the import fails, resume it with `lastKey` as
   * `after`. If the export was truncated, pass that key to the export instead.
   */
  readonly onStored?: (progress: { readonly entries: number, readonly lastKey: string }) => void
  /**
   * Whether to accept entries that may be older than a delete which an earlier release had
   * forgotten, as for `put`. Default: 'refuse'.
   */
  readonly ifForgotten?: 'refuse' | 'take'
  /**
   * Called with a readable reason for everything that is skipped because of data already in the
   * cache.
   */
  readonly onLeftOut?: (key: string, why: string) => void
}

export interface ImportResult {
  readonly entries: number
  /** The key after which the import started, if it did not start at the beginning. */
  readonly after?: string
  /** How many times something was skipped and reported to `onLeftOut`. */
  readonly leftOut: number
  /** Consumer groups that continue from their exported positions. */
  readonly groups: readonly string[]
  /** Consumer groups that read everything again. Their consumers get a reset. */
  readonly resetGroups: readonly string[]
  /**
   * Deletes up to this time (milliseconds since 1970) were missing from the export. Writing an
   * event from before that time to this cache may bring a deleted record back.
   */
  readonly deletedUntilMs?: number
}

export interface ImportParts {
  readonly drawIncarnation: () => number
  /**
   * The timestamp for a write that is made now.
   * @throws FutureVersionError if `atMs` is too far ahead
   */
  readonly dateOf: (atMs?: number) => number
}

const HeadSchema = v.strictObject({
  millpondExport: v.picklist([1, EXPORT_FORMAT]),
  cache: v.string(),
  groups: v.array(v.string()),
  after: v.optional(v.string())
})
const EndSchema = v.strictObject({
  end: v.count,
  resets: v.array(v.string()),
  deletedUntil: v.optional(v.count)
})

export class Import {
  readonly #context: ConsumerContext
  readonly #parts: ImportParts
  readonly #options: ImportOptions
  readonly #bounds: BatchesParts['bounds']
  readonly #log: ImportLog
  readonly #batches: ImportBatches
  #head: v.InferOutput<typeof HeadSchema> | undefined
  #end: v.InferOutput<typeof EndSchema> | undefined
  /** While items are skipped: whether the key `after` is still to come, or is being read. */
  #skipping: 'before' | 'within' | undefined
  #read = 0
  #added = 0
  #leftOut = 0
  /**
   * The key that is being read, and below the previous one. Only the previous record is known to be
   * complete.
   */
  #key: string | undefined
  #wholeKey: string | undefined
  /** The last key of which all entries were added to the batches. */
  #addedKey: string | undefined

  constructor (context: ConsumerContext, parts: ImportParts, options: ImportOptions) {
    const { timeoutMs = intervals.importTimeoutMs, signal, stores, after, onLeftOut } = options
    this.#context = context
    this.#parts = parts
    this.#options = options
    this.#bounds = { timeoutMs, ...signal === undefined ? {} : { signal } }
    this.#skipping = after === undefined ? undefined : 'before'
    const log = this.#log = new ImportLog(parts.drawIncarnation, context.limits)
    this.#batches = new ImportBatches(context, {
      log,
      stores,
      bounds: this.#bounds,
      takesForgotten: options.ifForgotten === 'take',
      onLeftOut: (key, why) => {
        this.#leftOut++
        onLeftOut?.(key, why)
      }
    })
  }

  async run (items: AsyncIterable<Exported> | Iterable<Exported>): Promise<ImportResult> {
    const { router, requests, ports } = this.#context
    const turns = timeSlicerOf(ports)
    if (router.isUndiscovered) await requests.heard(router, requests.begin(this.#bounds))
    let isSending = false
    try {
      let number = 0
      // A partial counter could not be completed from another export, so its entries are held until
      // the record is complete.
      let held: ImportedItem[] = []
      for await (const item of items) {
        if (turns.isOver()) await turns.next()
        const taken = this.#checked(item, ++number)
        const entry = taken === undefined || 'table' in taken ? undefined : taken
        isSending = true
        if (held.length > 0 && entry?.entry.key !== held[0]?.entry.key) {
          for (const each of held) await this.#add(each)
          held = []
        }
        this.#addedKey = this.#wholeKey
        if (taken !== undefined && 'table' in taken) {
          await this.#send()
          await this.#batches.sendTombstones(taken)
        } else if (entry !== undefined) {
          if (held.length > 0 || (entry.counters?.size ?? 0) > 0) held.push(entry)
          else await this.#add(entry)
        }
        isSending = false
      }
    } finally {
      if (!isSending) await this.#send() // even if the input broke off
    }
    return await this.#finish()
  }

  async #add (item: ImportedItem): Promise<void> {
    if (!this.#batches.hasCapacityFor(item.bytes)) await this.#send()
    this.#batches.add(item)
    this.#added++
  }

  async #send (): Promise<void> {
    await this.#batches.send()
    const lastKey = this.#addedKey
    if (lastKey !== undefined) this.#options.onStored?.({ entries: this.#added, lastKey })
  }

  /** @returns undefined for an item that adds nothing to the cache */
  #checked (item: unknown, number: number) {
    try {
      if (!isPlainObject(item)) throw new ValueError(`it is ${describe(item)}`)
      if (this.#end !== undefined) throw new ValueError('it comes after the end marker')
      if (this.#head === undefined) this.#takeHead(item)
      else if (Object.hasOwn(item, 'end')) this.#takeEnd(item)
      else if (Object.hasOwn(item, 'tombstones')) return this.#tombstones(item)
      else return this.#entry(item as unknown as ExportedEntry, this.#head.groups)
      return undefined
    } catch (cause) {
      throw unusable(`item ${number} of the export cannot be used: ${messageOf(cause)}`, cause)
    }
  }

  #takeHead (item: unknown): void {
    const head = v.safeParse(HeadSchema, item)
    if (!head.success) {
      throw new ValueError(`it is not the header of an export in format 1 or ${EXPORT_FORMAT}`)
    }
    for (const group of head.output.groups) checkGroup(group, this.#context.limits)
    this.#head = head.output
  }

  #takeEnd (item: unknown): void {
    const end = v.safeParse(EndSchema, item)
    if (!end.success) throw new ValueError('it is not the end marker of an export')
    if (end.output.end !== this.#read) {
      throw new ValueError(
        `the export should have ${end.output.end} entries, but ${this.#read} were read`
      )
    }
    this.#end = end.output
    this.#wholeKey = this.#key
  }

  #tombstones (item: unknown) {
    this.#read++
    if (this.#skipping === 'before') return undefined
    const tombstones = tombstonesIn(item)
    this.#parts.dateOf(tombstones.newest / VERSION_UNITS_PER_MS)
    return tombstones
  }

  #entry (item: ExportedEntry, groups: readonly string[]) {
    this.#read++
    if (item.key === this.#options.after && this.#skipping !== undefined) this.#skipping = 'within'
    else if (this.#skipping === 'within') this.#skipping = undefined
    if (this.#skipping !== undefined) return undefined
    const checked = entryOf(item, this.#context.limits, this.#head?.millpondExport)
    const { entry } = checked
    const epochs = (item.claims ?? []).map(({ epoch }) => epoch)
    this.#parts.dateOf(Math.max(entry.version, entry.writtenAt, ...epochs) / VERSION_UNITS_PER_MS)
    if (entry.key !== this.#key) [this.#wholeKey, this.#key] = [this.#key, entry.key]
    const seenBy = groups.filter(group => item.seenBy?.includes(group))
    return { ...checked, incarnation: this.#log.incarnationOf(seenBy) }
  }

  async #finish (): Promise<ImportResult> {
    const { after } = this.#options
    const [head, end] = [this.#head, this.#end]
    if (this.#skipping === 'before') throw unusable(`the export has no key ${describe(after)}`)
    if (head === undefined || end === undefined) {
      throw unusable('the export is truncated')
    }
    // If an import takes several runs, no run knows what the groups have seen of the other runs.
    const isWhole = after === undefined && head.after === undefined
    const [groups, resetGroups]: [string[], string[]] = [[], []]
    for (const group of head.groups) {
      const stored = await this.#generationOf(group)
      const goesOn = isWhole && stored === -1 && !end.resets.includes(group)
      // A generation whose timestamp is later than a pause would end that pause.
      const isPaused = await pausedShardsOf(this.#context, group, this.#bounds) > 0
      const generation = Math.max(stored + 1, isPaused ? 0 : this.#parts.dateOf())
      const shards = [...this.#context.router.topology.allShards()]
      await this.#batches.commit(
        group,
        goesOn ? this.#log.cursorsOf(group) : shards.map(shard => startOf(shard, generation))
      )
      const list = goesOn ? groups : resetGroups
      list.push(group)
    }
    const begun = after ?? head.after
    const stats = {
      entries: this.#added,
      leftOut: this.#leftOut,
      groups,
      resetGroups,
      ...end.deletedUntil === undefined
        ? {}
        : { deletedUntilMs: end.deletedUntil / VERSION_UNITS_PER_MS }
    }
    return begun === undefined ? stats : { ...stats, after: begun }
  }

  /**
   * The highest generation among the group's cursors and markers in this cache, or -1 if it has
   * none.
   */
  async #generationOf (consumerGroup: string): Promise<number> {
    const { router, requests, limits } = this.#context
    const commits = commitsOf(this.#context, consumerGroup, this.#bounds)
    let latest = -1
    for (const group of router.topology.allGroups()) {
      for (const [shard, bytes] of await commits.readInSync(group, requests.begin(this.#bounds))) {
        latest = Math.max(latest, decodeCursor(bytes, shard, limits).generation)
      }
    }
    return latest
  }
}

function unusable (message: string, cause?: unknown): MillpondError {
  return new MillpondError('INPUT_UNREADABLE', message, {
    changed: 'maybe',
    retryable: false,
    cause
  })
}
