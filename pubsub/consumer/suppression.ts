/**
 * Suppresses deliveries that a program does not need: the options `minIntervalMs` and
 * `skipUnchanged` (SPEC C40, C41).
 *
 *   a page --> delivered recently? --no--> same as last delivered? --no--> the batch
 *                   '--yes--> held until due --^         '--yes--> dropped
 *
 * Both rely on what this consumer has delivered, which says nothing about the target once another
 * member has had the shard, or the shard was reset. So all that is remembered is tied to the
 * shard's epoch, which changes in each such case.
 *
 * A shard with held changes has two cursors. Polls continue from the one that is kept here. The
 * shard's position stays before the oldest held change, so no commit, `batch.cursor`, hand-over or
 * split passes it. Held changes can therefore be dropped at any time: they are read again.
 */
import { groupedBy } from '../../engine/base/collections.js'
import { fingerprintOf, hash32, hashOfText } from '../../engine/base/hash.js'
import { join } from '../../engine/base/state-vector.js'
import { approximateBytes, type Value } from '../../engine/base/values.js'
import type { Change } from '../../engine/changes.js'
import { decodeCursor, encodeCursor } from '../../engine/cursor.js'
import { encodeValues } from '../../engine/row/value-writer.js'
import { bytesOfCursor, type CursorText, type ShardPosition } from './positions.js'
import type { ConsumerScope } from './scope.js'

/** Merges two changes of a key into one. */
export function joinChanges (earlier: Change, later: Change, maxTraces: number): Change {
  const change = joinFields(earlier, later)
  const traceparents = earlier.traceparents?.concat(later.traceparents ?? []).slice(-maxTraces)
  return traceparents === undefined ? change : { ...change, traceparents }
}

function joinFields (earlier: Change, { isPartial, ...later }: Change): Change {
  const changed = [...new Set([...earlier.changed, ...later.changed])]
  if (isPartial === undefined) return { ...later, changed }
  const fields = { ...earlier.fields, ...later.fields }
  return { ...later, changed, fields, ...earlier.isPartial && { isPartial } }
}

/*
 * The hash of the state that was last delivered for each key, in a set-associative table.
 *
 * A key is found by a 32-bit tag, and has at most one slot. The hash covers the key too, so keys
 * with equal tags only evict each other. An eviction causes a repeat, and never hides a change.
 */

const SLOTS_PER_BUCKET = 8
/** The table must not use the hash that places keys, or a member would fill only some buckets. */
const TAG_SEED = 0x736b6970
const FREE = 0

class DeliveredStates {
  #tags = new Uint32Array(SLOTS_PER_BUCKET)
  #hashes = new BigUint64Array(SLOTS_PER_BUCKET)
  #evictions = 0

  constructor (private readonly maxSlots: number) {}

  /** @returns whether the key had another hash, or none */
  replace (key: string, hash: bigint): boolean {
    const tag = tagOf(key)
    const known = this.#find(tag, tag)
    if (known !== -1 && this.#hashes[known] === hash) return false
    this.#store(known === -1 ? this.#vacantSlot(tag) : known, tag, hash)
    return true
  }

  forget (key: string): void {
    const tag = tagOf(key)
    const slot = this.#find(tag, tag)
    if (slot !== -1) this.#tags[slot] = FREE
  }

  #store (slot: number, tag: number, hash: bigint): void {
    this.#tags[slot] = tag
    this.#hashes[slot] = hash
  }

  #bucketOf (tag: number): number {
    return (tag & this.#tags.length / SLOTS_PER_BUCKET - 1) * SLOTS_PER_BUCKET
  }

  /** @returns the slot in the bucket of `tag` that holds `wanted`, or -1 */
  #find (tag: number, wanted: number): number {
    const first = this.#bucketOf(tag)
    for (let slot = first; slot < first + SLOTS_PER_BUCKET; slot++) {
      if (this.#tags[slot] === wanted) return slot
    }
    return -1
  }

  #vacantSlot (tag: number): number {
    for (;;) {
      const slot = this.#find(tag, FREE)
      if (slot !== -1) return slot
      if (this.#tags.length * 2 > this.maxSlots) {
        return this.#bucketOf(tag) + this.#evictions++ % SLOTS_PER_BUCKET
      }
      this.#grow()
    }
  }

  /** Each bucket splits into two, so every key finds a free slot. */
  #grow (): void {
    const [tags, hashes] = [this.#tags, this.#hashes]
    this.#tags = new Uint32Array(tags.length * 2)
    this.#hashes = new BigUint64Array(tags.length * 2)
    tags.forEach((tag, slot) => {
      if (tag !== FREE) this.#store(this.#find(tag, FREE), tag, hashes[slot] as bigint)
    })
  }
}

function tagOf (key: string): number {
  return Math.max(FREE + 1, hash32(key, TAG_SEED))
}

/** @param chosen the fields to compare, or true for all */
function hashOfState (
  { key, fields, deleted, isPartial }: Change,
  chosen: true | readonly string[],
  epoch: string
): bigint {
  const values: Value[] = [epoch, key, deleted, isPartial === true]
  for (const name of chosen === true ? Object.keys(fields).sort() : chosen) {
    if (Object.hasOwn(fields, name)) values.push(name, fields[name] as Value)
  }
  return hashOfText(encodeValues(values))
}

/** The keys of one page share this object. */
interface Delivery {
  readonly epoch: string
  /** When those keys may be delivered again, on the monotonic clock. */
  readonly dueMs: number
}

interface HeldChange {
  readonly change: Change
  readonly bytes: number
  readonly dueMs: number
  /** The cursor from which the key's first undelivered change was read. */
  readonly from: CursorText
}

interface HeldShard {
  /** The cursor from which polls continue. */
  ahead: CursorText
  /** By key, in the order in which they were first held. Never empty. */
  readonly changes: Map<string, HeldChange>
}

export interface SuppressionOptions {
  readonly skipUnchanged: boolean | readonly string[]
  readonly minIntervalMs: number
}

/** The changes that are left to deliver. */
export interface Passed {
  readonly changes: Change[]
  /** Whether some were dropped as unchanged. A commit has to pass them even if none is left. */
  hasSkipped: boolean
}

/** Bytes of the changes that wait for `minIntervalMs`, since records may be large. */
const MAX_HELD_CHANGE_BYTES = 64 * 1024 * 1024
/** The least time between two scans of the changes that wait for `minIntervalMs`. */
const HELD_RELEASE_MS = 10

export class Suppression {
  readonly #states: DeliveredStates
  /** By shard, the number of resets that the program was given. */
  readonly #resets = new Map<number, number>()
  /** By the fingerprint of a key, the oldest first. A collision only delays a key. */
  readonly #recent = new Map<number, Delivery>()
  readonly #held = new Map<number, HeldShard>()
  #heldCount = 0
  #heldBytes = 0
  #nextReleaseMs = Infinity

  /** @param moveTo sets the position of a shard, which the next commit then covers */
  constructor (
    private readonly scope: ConsumerScope,
    private readonly options: SuppressionOptions,
    private readonly moveTo: (shard: number, cursor: Uint8Array) => void
  ) {
    this.#states = new DeliveredStates(scope.context.limits.maxDeliveredStates)
  }

  get isHolding (): boolean {
    return this.#heldCount > 0
  }

  /** Whether polls have to wait until held changes are released. */
  get isFull (): boolean {
    const { maxHeldChanges } = this.scope.context.limits
    return this.#heldCount >= maxHeldChanges || this.#heldBytes >= MAX_HELD_CHANGE_BYTES
  }

  /** The time until `release` has something to do; Infinity if nothing is held. */
  get waitMs (): number {
    return this.isHolding ? Math.max(0, Math.ceil(this.#nextReleaseMs - this.#nowMs)) : Infinity
  }

  get #nowMs (): number {
    return this.scope.context.ports.clock.monotonicMs()
  }

  /** The cursor from which to poll a shard, if that is not its position. */
  aheadOf (shard: number): CursorText | undefined {
    return this.#held.get(shard)?.ahead
  }

  /** Call it if the target may lack the key's last state, which is then not skipped. */
  forgetKey (key: string): void {
    this.#states.forget(key)
  }

  /** Call it whenever a shard is lost, or its position is set other than by a page. */
  dropHeld (shard: number): void {
    const held = this.#held.get(shard)
    if (held === undefined) return
    for (const key of held.changes.keys()) this.#remove(held, key)
    this.#held.delete(shard)
  }

  /**
   * Call it right after the positions have advanced by the pages of a poll. It moves them back
   * where changes are held.
   * @param polled the shards that got a page, with the cursors that they were polled from
   * @param resets the resets that are reported with these pages
   */
  pass (
    changes: readonly Change[],
    polled: ReadonlyMap<number, CursorText | null>,
    resets: readonly number[]
  ): Passed {
    for (const shard of resets) this.#resets.set(shard, (this.#resets.get(shard) ?? 0) + 1)
    const passed: Passed = { changes: [], hasSkipped: false }
    const byShard = groupedBy(changes, ({ shard }) => shard)
    for (const [shard, from] of polled) {
      const [page, ahead] = [byShard.get(shard), this.scope.positions.text(shard) as CursorText]
      if (page !== undefined) {
        const delivery = this.#deliveryIn(shard)
        for (const change of page) {
          const isHeld = from !== null && this.#holdIfRecent(change, delivery.epoch, from, ahead)
          if (!isHeld) this.#deliverIfChanged(change, delivery, passed)
        }
      }
      const held = this.#held.get(shard)
      if (held === undefined) continue
      held.ahead = ahead
      this.#moveToOldest(shard, held)
    }
    this.#trimRecent()
    return passed
  }

  /**
   * Takes the held changes that are due, and advances the positions of their shards.
   * @returns also the previous positions of the shards that have changes to deliver
   */
  release (limit: number, maxBytes: number): Passed & { readonly before: ShardPosition[] } {
    const { positions, share } = this.scope
    const [nowMs, before] = [this.#nowMs, [] as ShardPosition[]]
    const passed: Passed = { changes: [], hasSkipped: false }
    const leastBytes = this.#heldBytes - maxBytes
    const isBatchFull = (): boolean =>
      passed.changes.length >= limit || this.#heldBytes <= leastBytes
    let nextMs = Infinity
    for (const [shard, held] of [...this.#held]) {
      if (isBatchFull()) break
      // The next member may already have delivered a later state.
      if (share?.keeps(shard) === false) {
        this.dropHeld(shard)
        continue
      }
      const [{ length }, { size }] = [passed.changes, held.changes]
      let delivery: Delivery | undefined
      for (const [key, { change, dueMs }] of held.changes) {
        if (isBatchFull()) break
        if (dueMs > nowMs) nextMs = Math.min(nextMs, dueMs)
        else {
          this.#remove(held, key)
          this.#deliverIfChanged(change, delivery ??= this.#deliveryIn(shard), passed)
        }
      }
      if (held.changes.size === size) continue
      if (passed.changes.length > length) before.push(...positions.at([shard]))
      this.#moveToOldest(shard, held)
      // The shard goes to the end, so that a busy one cannot fill every batch.
      this.#held.delete(shard)
      if (held.changes.size > 0) this.#held.set(shard, held)
    }
    this.#nextReleaseMs = isBatchFull() ? nowMs : Math.max(nextMs, nowMs + HELD_RELEASE_MS)
    this.#trimRecent()
    return { ...passed, before }
  }

  /**
   * The term changes if another member may have had the shard. The generation changes if the group
   * has moved back, as it does to repair late work.
   */
  #deliveryIn (shard: number): Delivery {
    const { positions, share } = this.scope
    const term = share?.held.get(positions.topology.sliceOf(shard))
    return {
      epoch: [shard, term, positions.generation(shard), this.#resets.get(shard)].join(),
      dueMs: this.#nowMs + this.options.minIntervalMs
    }
  }

  #deliverIfChanged (change: Change, delivery: Delivery, passed: Passed): void {
    if (this.#isUnchanged(change, delivery.epoch)) {
      passed.hasSkipped = true
      return
    }
    passed.changes.push(change)
    if (this.options.minIntervalMs === 0) return
    const fingerprint = fingerprintOf(change.key)
    this.#recent.delete(fingerprint)
    this.#recent.set(fingerprint, delivery)
  }

  /** If the answer is no, the state is remembered as delivered. */
  #isUnchanged (change: Change, epoch: string): boolean {
    const { skipUnchanged } = this.options
    if (skipUnchanged === false) return false
    // Only fields that the filter leaves out were written.
    if (change.isPartial === true && Object.keys(change.fields).length === 0) return true
    return !this.#states.replace(change.key, hashOfState(change, skipUnchanged, epoch))
  }

  /** @returns whether the change is held */
  #holdIfRecent (change: Change, epoch: string, from: CursorText, ahead: CursorText): boolean {
    if (this.options.minIntervalMs === 0) return false
    const { shard, key } = change
    const earlier = this.#held.get(shard)?.changes.get(key)
    const last = earlier === undefined ? this.#recent.get(fingerprintOf(key)) : undefined
    const dueMs = earlier?.dueMs ?? (last?.epoch === epoch ? last.dueMs : -Infinity)
    if (earlier === undefined && dueMs <= this.#nowMs) return false
    const { maxTracesPerRecord } = this.scope.context.limits
    const joined = earlier ? joinChanges(earlier.change, change, maxTracesPerRecord) : change
    const bytes = approximateBytes(key) + approximateBytes(joined.fields)
    this.#held.getOrInsertComputed(shard, () => ({ ahead, changes: new Map() }))
      .changes.set(key, { change: joined, bytes, dueMs, from: earlier?.from ?? from })
    this.#heldBytes += bytes - (earlier?.bytes ?? 0)
    if (earlier === undefined) {
      this.#heldCount++
      this.#nextReleaseMs = Math.min(this.#nextReleaseMs, dueMs)
    }
    return true
  }

  #remove ({ changes }: HeldShard, key: string): void {
    this.#heldBytes -= (changes.get(key) as HeldChange).bytes
    this.#heldCount--
    changes.delete(key)
  }

  /**
   * Puts the position before the oldest held change. It gets the read dependency of the last page,
   * so that a consumer that continues there gets no older states than this one has delivered.
   */
  #moveToOldest (shard: number, { ahead, changes }: HeldShard): void {
    const [oldest] = changes.values()
    if (oldest === undefined) return this.moveTo(shard, bytesOfCursor(ahead))
    const { limits } = this.scope.context
    const from = decodeCursor(bytesOfCursor(oldest.from), shard, limits)
    const last = decodeCursor(bytesOfCursor(ahead), shard, limits)
    const readDependency = join(from.readDependency, last.readDependency)
    this.moveTo(shard, encodeCursor({ ...from, readDependency }))
  }

  #trimRecent (): void {
    const [nowMs, { maxRecentKeys }] = [this.#nowMs, this.scope.context.limits]
    for (const [fingerprint, { dueMs }] of this.#recent) {
      if (dueMs > nowMs && this.#recent.size <= maxRecentKeys) return
      this.#recent.delete(fingerprint)
    }
  }
}
