/**
 * Merges an export into a cache (SPEC I6). The entries keep their timestamps, so they win or lose
 * against existing data as the original writes would have, and a second import changes no record.
 *
 *   header --> entries and compacted tombstones --> end --> the positions of consumer groups
 *
 * An invalid item is never skipped. It ends the import, and everything before it is stored.
 */
import { allOf, type CallOptions } from '../../engine/async/call.js'
import { chunksOf, groupedBy, packIntoBatches } from '../../engine/base/collections.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { EMPTY_VECTOR, join } from '../../engine/base/state-vector.js'
import { messageOf } from '../../engine/base/thrown.js'
import { describe, isPlainObject } from '../../engine/checks/arguments.js'
import * as v from '../../engine/checks/schema.js'
import { decodeCursor, encodeCursor, startOf, type Cursor } from '../../engine/cursor.js'
import { MillpondError, ValueError } from '../../engine/errors.js'
import { counter } from '../../engine/fields/aggregates.js'
import { kindOf, type FieldState } from '../../engine/fields/registry.js'
import { encodeImported, encodeUpdate, FIRST_IMPORT_CLOCK,
  type Run } from '../../engine/log/update.js'
import { tupleOf } from '../../engine/record/entry-codec.js'
import { cloneEntry, type Entry } from '../../engine/record/entry.js'
import { admit, entriesOf, fieldStatesOf, NO_SINKS, plainEntriesOf, statesOfField,
  type Index } from '../../engine/record/record.js'
import { wideRecordOf } from '../../engine/record/wide-record.js'
import { inheritEncodedCursors, partitionDelta, shiftedId,
  shiftedVector } from '../../engine/split.js'
import { timeSlicerOf } from '../../engine/time-slices.js'
import { ROW_BYTES, rowsOf, tableOf, type CompactedTombstone,
  type TombstoneTable } from '../../engine/tombstones/archive.js'
import { firstShards, type Topology } from '../../engine/topology/topology.js'
import { splitIntoRequests } from '../../replication/transport/envelope.js'
import type { NamedCursor } from '../../storage/committed-cursors.js'
import { commitsOf } from '../consumer/commits.js'
import { checkGroup } from '../consumer/options.js'
import type { ConsumerContext, ReadContext } from '../context.js'
import { decodeSentEntries, type RequestBody } from '../protocol/requests.js'
import { assertNotReverted, unlessSplit } from '../protocol/splits.js'
import { pausedShardsOf } from './consumer-groups.js'
import { entryOf, EXPORT_FORMAT, isPartOf, tombstonesIn, type EntryToImport, type Exported,
  type ExportedCounter, type ExportedEntry, type TombstonesToImport } from './export-format.js'

/*
 * A record of the cache that an import goes into, and how an imported entry fits to it.
 *
 * Fields merge by their dates, with two exceptions:
 *
 *   an imported counter, beside one here      is left out: the two may be the same increments
 *   an entry that a forgotten delete may hide is left out, as such an event is refused (SPEC E28)
 */

type OnLeftOut = (key: string, why: string) => void

class ExistingRecord {
  readonly #index: Index = new Map()
  readonly #forgotten: number
  /** By field, whether the counter of the export is left out. */
  readonly #keptCounters = new Map<string, boolean>()

  /** @param forgotten a write up to this version may have been deleted or removed; -1 for none */
  constructor (entries: readonly Entry[], forgotten: number) {
    this.#forgotten = forgotten
    for (const entry of entries) admit(this.#index, entry, NO_SINKS)
  }

  /** Takes from an entry the claims that do not fit. @returns whether anything is left of it */
  fit ({ entry, counters }: EntryToImport, onLeftOut: OnLeftOut): boolean {
    const { key, extra } = entry
    const head = this.#index.get(key)
    const problem = this.#mayRevive(head, entry)
    if (problem !== undefined) {
      onLeftOut(key, problem)
      return false
    }
    if (extra !== null && entry.hasFieldStates) {
      extra.fieldStates = extra.fieldStates.filter(fieldState => {
        const exported = fieldState.kind === 'counter' ? counters?.get(fieldState.field) : undefined
        if (
          exported !== undefined && this.#keepsCounter(key, fieldState.field, exported, onLeftOut)
        ) {
          return false
        }
        if (!this.#isInDoubt(fieldState)) return true
        if (!hasFieldState(head, fieldState)) onLeftOut(key, inDoubt(fieldState.field))
        return false
      })
      if (extra.fieldStates.length === 0) return false
    }
    admit(this.#index, cloneEntry(entry), NO_SINKS)
    return true
  }

  /**
   * Whether the existing counter is kept. This is decided once, at the counter's first field state.
   */
  #keepsCounter (
    key: string,
    field: string,
    exported: ExportedCounter,
    onLeftOut: OnLeftOut
  ): boolean {
    const known = this.#keptCounters.get(field)
    if (known !== undefined) return known
    const existing = statesOfField(this.#index.get(key), field)
      .filter(other => other.kind === 'counter').filter(({ value }) => value !== undefined)
    const keeps = existing.length > 0 && !existing.some(other => isPartOf(other, exported))
    this.#keptCounters.set(field, keeps)
    const sum = counter.read(existing, 0)
    if (keeps && sum !== exported.value) {
      onLeftOut(
        key,
        `counter ${JSON.stringify(field)} keeps its value ${sum}; the export has ${exported.value}`
      )
    }
    return keeps
  }

  /**
   * A register that has a value is newer than every delete of it, so the ordinary merge decides for
   * it.
   */
  #mayRevive (head: Entry | undefined, { version, shape }: Entry): string | undefined {
    if (version > this.#forgotten) return undefined
    const others = [...plainEntriesOf(head, shape.names)]
    const absent = shape.names.slice(0, shape.set)
      .find(name => !others.some(other => other.shape.sets(name)))
    return absent && inDoubt(absent)
  }

  #isInDoubt (fieldState: FieldState): boolean {
    return !kindOf(fieldState).onlyHides(fieldState) && fieldState.epoch <= this.#forgotten
  }
}

function inDoubt (field: string): string {
  return `the write of ${JSON.stringify(field)} may be older than a delete or removal whose ` +
    'tombstone was purged'
}

/** Whether the record already has the field state, in any epoch. */
function hasFieldState (head: Entry | undefined, fieldState: FieldState): boolean {
  const textOf = (each: FieldState): string => JSON.stringify(tupleOf({ ...each, epoch: 0 }))
  const kind = kindOf(fieldState)
  const [text, part] = [textOf(fieldState), kind.partOf(fieldState)]
  const found =
    wideRecordOf(head)?.withFieldStates(fieldState.field, each => each === kind, part) ??
      entriesOf(head)
  return [...found].flatMap(fieldStatesOf).some(other => textOf(other) === text)
}

/*
 * Batches the entries of an import, and sends each batch to the replicas of all its placement
 * groups at once. The next batch is sent only when the previous one is stored, so an interrupted
 * import has a last key to resume from.
 */

/** The overhead of an update: its header, and a section header for each incarnation. */
const HEAD_BYTES = 1024

interface BatchesParts {
  readonly log: ImportLog
  readonly bounds: CallOptions & { readonly timeoutMs: number }
  /** How many stores must have an entry. Default: those of all in-sync replicas. */
  readonly stores: number | undefined
  readonly takesForgotten: boolean
  readonly onLeftOut: OnLeftOut
}

interface ImportedItem extends EntryToImport {
  readonly incarnation: number
}

class ImportBatches {
  readonly #context: ReadContext
  readonly #parts: BatchesParts
  #items: ImportedItem[] = []
  #bytes = HEAD_BYTES
  /**
   * The last record that was looked up, so that a record which spans many batches is read only
   * once.
   */
  #last: readonly [key: string, record: ExistingRecord] | undefined

  constructor (context: ReadContext, parts: BatchesParts) {
    this.#context = context
    this.#parts = parts
  }

  hasCapacityFor (bytes: number): boolean {
    const { limits, router: { shape } } = this.#context
    const most = Math.min(
      limits.maxWritesPerBatch * Math.ceil(shape.groups / 4),
      limits.maxItemsPerRequest
    )
    return this.#items.length < most && this.#bytes + bytes <= limits.maxDeltaBytes
  }

  add (item: ImportedItem): void {
    this.#items.push(item)
    this.#bytes += item.bytes
  }

  /**
   * Resolves when everything that was added is stored.
   * @throws the errors of RequestClient.askReplica
   */
  async send (): Promise<void> {
    const { router: { topology }, ports } = this.#context
    const slicer = timeSlicerOf(ports)
    const items = this.#items
    this.#items = []
    this.#bytes = HEAD_BYTES
    const records = await this.#fetchExisting([...new Set(items.map(({ entry }) => entry.key))])
    const left: ImportedItem[] = []
    for (const item of items) {
      if (slicer.isOver()) await slicer.next()
      const { key } = item.entry
      const record = records.get(key) as ExistingRecord
      this.#last = [key, record]
      if (record.fit(item, this.#parts.onLeftOut)) left.push(item)
    }
    this.#parts.log.follow(topology)
    const updates = [...groupedBy(left, ({ entry }) => topology.shardOf(entry.key))].map(
      ([shard, its]): [number, Uint8Array] => [shard, this.#parts.log.append(shard, its)]
    )
    await this.#byGroup(
      updates,
      ([shard]) => shard,
      (group, its) => this.#store(group, { updates: its, cursors: [] })
    )
  }

  /**
   * Resolves when the tombstones are stored.
   * @throws the errors of `send`
   */
  async sendTombstones ({ table, newest, shard }: TombstonesToImport): Promise<void> {
    const { router, limits } = this.#context
    const most = Math.max(1, Math.floor((limits.maxDeltaBytes - HEAD_BYTES) / ROW_BYTES))
    for (const rows of chunksOf([...rowsOf(table)], most)) {
      const { topology } = router
      this.#parts.log.follow(topology)
      const byShard = new Map<number, CompactedTombstone[]>()
      const possible = rows.some(({ route }) => route === undefined)
        ? shardsSharingKeys(topology, shard)
        : []
      for (const row of rows) {
        const shards = row.route === undefined ? possible : [topology.shardOfRoute(row.route)]
        for (const each of shards) byShard.getOrInsert(each, []).push(row)
      }
      const updates = [...byShard].map(([each, its]): [number, Uint8Array] => [
        each,
        this.#parts.log.appendTombstones(each, tableOf(its), newest)
      ])
      await this.#byGroup(updates, ([each]) => each, async (group, its) => {
        for (const some of packIntoBatches(its, ([, { length }]) => length, {
          maxBytes: limits.maxDeltaBytes,
          maxItems: limits.maxItemsPerRequest
        })) {
          await this.#store(group, { updates: some.items, cursors: [] })
        }
      })
    }
  }

  /** Resolves when these cursors are in as many stores as the entries. */
  async commit (consumerGroup: string, cursors: readonly Cursor[]): Promise<void> {
    const { limits } = this.#context
    const named = cursors.map((
      cursor
    ): NamedCursor => [cursor.shard, consumerGroup, encodeCursor(cursor)])
    await this.#byGroup(named, ([shard]) => shard, async (group, its) => {
      for (const some of splitIntoRequests(its, limits, limits.maxCursorsPerCommit)) {
        await this.#store(group, { updates: [], cursors: some })
      }
    })
  }

  async #fetchExisting (keys: readonly string[]): Promise<Map<string, ExistingRecord>> {
    const { router, requests, limits } = this.#context
    const { cache, topology } = router
    const { bounds } = this.#parts
    const records = new Map(this.#last === undefined ? [] : [this.#last])
    const unknown = keys.filter(key => !records.has(key))
    await this.#byGroup(unknown, key => topology.shardOf(key), async (group, left) => {
      while (left.length > 0) {
        const request = { cache, shape: topology.shape, keys: left }
        const found = await requests.askReplica(
          router,
          group,
          'standing',
          request,
          requests.begin(bounds)
        )
        left.splice(0, found.length).forEach((key, i) => {
          const { entries, ...dropped } = found[i] as typeof found[number]
          const forgotten = this.#parts.takesForgotten ? -1 : dropped.forgotten || -1
          records.set(
            key,
            new ExistingRecord(decodeSentEntries(entries, limits), forgotten)
          )
        })
      }
    })
    return records
  }

  /** Does the work of many placement groups at once. */
  async #byGroup<T> (
    items: readonly T[],
    shardOf: (item: T) => number,
    work: (group: number, its: T[]) => Promise<void>
  ): Promise<void> {
    const { router: { topology }, limits } = this.#context
    const groups = [...groupedBy(items, item => topology.groupOf(shardOf(item)))]
    for (const some of chunksOf(groups, Math.ceil(limits.maxRequestsInFlight / 8))) {
      await allOf(
        some.map(([group, its]) => work(group, its)),
        'other entries may have been imported'
      )
    }
  }

  async #store (
    group: number,
    what: Pick<RequestBody<'import'>, 'updates' | 'cursors'>
  ): Promise<void> {
    const { router, requests, limits } = this.#context
    const { bounds, stores = null } = this.#parts
    const terms = { cache: router.cache, stores, timeoutMs: Math.ceil(bounds.timeoutMs / 4) }
    // The updates and cursors of a parent go to its child shards (SPEC R66).
    for (let isStored = false; !isStored;) {
      const { topology, topology: { shape } } = router
      this.#parts.log.follow(topology)
      const updates = what.updates.flatMap(update => partitionDelta(update, topology, limits))
      const cursors = [...groupedBy(what.cursors, ([, name]) => name)].flatMap(([name, its]) =>
        inheritEncodedCursors(its.map(([shard, , cursor]) => [shard, cursor]), topology, limits)
          .map(([child, bytes]): NamedCursor => [child, name, bytes])
      )
      const request = { ...terms, shape, updates, cursors }
      const storing = requests.askReplica(router, group, 'import', request, requests.begin(bounds))
      isStored = await unlessSplit(router, topology, storing) !== undefined
    }
  }
}

/**
 * The shards that may hold keys of a shard of another cache. Their numbers agree modulo the GCD of
 * the two shard counts.
 */
function shardsSharingKeys (
  topology: Topology,
  [shard, shards]: TombstonesToImport['shard']
): number[] {
  const gcd = (a: number, b: number): number => b === 0 ? a : gcd(b, a % b)
  const common = gcd(shards, firstShards(topology.shape))
  return [...topology.allShards()].filter(each => (topology.firstOf(each) - shard) % common === 0)
}

/*
 * Assigns the dots of an import. An import is a writer with its own incarnations, and numbers its
 * entries itself. Any replica therefore recognizes entries that are sent twice.
 *
 * Records that the same consumer groups have seen share an incarnation. A group's cursor then
 * covers exactly the incarnations that it has seen, and no write of any other writer.
 */

interface ImportIncarnation {
  readonly incarnation: number
  readonly seenBy: readonly string[]
}

/**
 * Incarnations of one import, 10 bytes each in every cursor. That is enough for three consumer
 * groups at different positions. Further groups get records again that they had already seen.
 */
const MAX_IMPORT_INCARNATIONS = 8

export class ImportLog {
  readonly #drawIncarnation: () => number
  readonly #incarnations = new Map<string, ImportIncarnation>()
  /** By shard, the state vector of everything that was appended. */
  readonly #ends = new Map<number, Map<number, number>>()
  /** Maps the ids that shard merges have derived from an incarnation back to that incarnation. */
  readonly #shifted = new Map<number, number>()
  #history = ''
  #ofTombstones: number | undefined

  constructor (drawIncarnation: () => number) {
    this.#drawIncarnation = drawIncarnation
  }

  /**
   * The incarnation for records seen by these groups. If there are too many incarnations, the
   * record counts as unseen.
   */
  incarnationOf (seenBy: readonly string[]): number {
    const name = JSON.stringify(seenBy)
    let incarnation = this.#incarnations.get(name)
    if (incarnation === undefined) {
      if (seenBy.length > 0 && this.#incarnations.size >= MAX_IMPORT_INCARNATIONS) {
        return this.incarnationOf([])
      }
      this.#incarnations.set(name, incarnation = { incarnation: this.#drawIncarnation(), seenBy })
    }
    return incarnation.incarnation
  }

  /**
   * Follows a split or merge. Child shards inherit the dots of their parents, so an entry that
   * reused one would be dropped as a duplicate.
   * @throws UnavailableError if the client's topology has reverted to the parents
   */
  follow (topology: Topology): void {
    assertNotReverted(topology, this.#history)
    if (topology.history === this.#history) return
    this.#history = topology.history
    for (const [parent, ends] of [...this.#ends].filter(([shard]) => topology.isParent(shard))) {
      this.#ends.delete(parent)
      for (const [child, shift] of topology.generations.routesOf(parent)) {
        this.#ends.set(
          child,
          join(this.#ends.get(child) ?? EMPTY_VECTOR, shiftedVector(ends, shift))
        )
        for (const id of ends.keys()) this.#shifted.set(shiftedId(id, shift), this.#drawnOf(id))
      }
    }
  }

  #drawnOf (id: number): number {
    return this.#shifted.get(id) ?? id
  }

  /** Encodes the next update of a shard. The position of an entry in it determines its dot. */
  append (shard: number, items: ReadonlyArray<{ entry: Entry, incarnation: number }>): Uint8Array {
    const ends = this.#ends.get(shard) ?? new Map<number, number>()
    this.#ends.set(shard, ends)
    const runs: Run[] = []
    for (const [incarnation, its] of groupedBy(items, item => item.incarnation)) {
      const clock = ends.get(incarnation) ?? 0
      ends.set(incarnation, clock + its.length)
      runs.push({ incarnation, clock, length: its.length, entries: its.map(({ entry }) => entry) })
    }
    return encodeUpdate(runs)
  }

  /** The next delta of a shard, with compacted tombstones. */
  appendTombstones (shard: number, table: TombstoneTable, newest: number): Uint8Array {
    const incarnation = this.#ofTombstones ??= this.#drawIncarnation()
    const ends = this.#ends.getOrInsert(shard, new Map())
    const clock = ends.get(incarnation) ?? FIRST_IMPORT_CLOCK
    ends.set(incarnation, clock + 1)
    return encodeImported({ incarnation, clock, newest, table })
  }

  /**
   * Returns a cursor even for shards in which the group has seen nothing. A reader without a cursor
   * would skip imported deletes that were purged meanwhile, although it may still have those
   * records.
   */
  cursorsOf (consumerGroup: string): Cursor[] {
    const incarnations = [...this.#incarnations.values()].filter(({ seenBy }) =>
      seenBy.includes(consumerGroup)
    )
    const its = new Set(incarnations.map(({ incarnation }) => incarnation))
    return [...this.#ends].map(([shard, readDependency]) => ({
      ...startOf(shard),
      readDependency,
      seen: new Map([...readDependency].filter(([id]) => its.has(this.#drawnOf(id))))
    }))
  }
}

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

/** The default timeout for one batch of an import. It allows for a node to die. */
export const IMPORT_TIMEOUT_MS = 30_000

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
    const { timeoutMs = IMPORT_TIMEOUT_MS, signal, stores, after, onLeftOut } = options
    this.#context = context
    this.#parts = parts
    this.#options = options
    this.#bounds = { timeoutMs, ...signal === undefined ? {} : { signal } }
    this.#skipping = after === undefined ? undefined : 'before'
    const log = this.#log = new ImportLog(parts.drawIncarnation)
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
    const slicer = timeSlicerOf(ports)
    if (router.isUndiscovered) await requests.untilDiscovered(router, requests.begin(this.#bounds))
    let isSending = false
    try {
      let number = 0
      // A partial counter could not be completed from another export, so its entries are held until
      // the record is complete.
      let held: ImportedItem[] = []
      for await (const item of items) {
        if (slicer.isOver()) await slicer.next()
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
