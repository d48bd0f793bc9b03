/**
 * A simulated disk for one cache of one machine, and the Store on it. The disk outlives processes.
 * Commits that were not confirmed before a crash may be lost.
 *
 *   commit --> in flight --(after a while)--> confirmed, and kept permanently
 *                  |
 *                crash: the first few commits may have been made, and the next one in part
 *
 * Rows are stored and validated as in the SQLite adapter (storage/stores/checksums.ts). Each has
 * a checksum. When the store is read, damaged blobs and those that follow them are quarantined and
 * counted.
 */
import { hashOfKey, keyHashesOfDelta } from '../../engine/cold/key-hashes.js'
import { StoreError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import { blobsIn, coldReadsBy, packBlobs, type ColdReads, type Store, type StoreBatch,
  type StoredShard } from '../../storage/store.js'
import { blobChecksum, blockChecksum, cursorChecksum, inspectShard, snapshotChecksum, type BlobRow,
  type Inspection } from '../../storage/stores/checksums.js'
import { wholeShardReads, type WholeShards } from '../../storage/stores/memory-store.js'
import type { SimRandom } from './random.js'
import type { SimProcess } from './world-time.js'

/* The rows on a simulated disk, and how a batch changes them. */

export interface DiskRows {
  snapshot: BlobRow | undefined
  blocks: BlobRow[]
  /** The blocks that wait for the next snapshot. */
  given: BlobRow[]
  deltas: Array<BlobRow & { seq: number }>
  cursors: Map<string, BlobRow>
}

type DiskImage = Map<number, DiskRows>

function applyBatch (image: DiskImage, batch: StoreBatch): void {
  for (const shard of batch.drops) image.delete(shard)
  const rowsOf = (shard: number): DiskRows => {
    let rows = image.get(shard)
    if (rows === undefined) {
      image.set(
        shard,
        rows = { snapshot: undefined, blocks: [], given: [], deltas: [], cursors: new Map() }
      )
    }
    return rows
  }
  for (const { shard, delta } of batch.deltas) {
    const { deltas } = rowsOf(shard)
    const seq = (deltas[deltas.length - 1]?.seq ?? 0) + 1
    deltas.push({ seq, data: delta, checksum: blobChecksum(delta, shard, seq) })
  }
  for (const { shard, index, block: data } of batch.blocks) {
    const checksum = blockChecksum(data, shard, index)
    rowsOf(shard).given.splice(index, Infinity, { data, checksum })
  }
  for (const { shard, snapshot } of batch.snapshots) {
    const rows = rowsOf(shard)
    rows.snapshot = { data: snapshot, checksum: snapshotChecksum(snapshot, shard, 0) }
    rows.blocks = [...rows.given]
    rows.deltas = []
  }
  for (const { shard, consumerGroup, cursor } of batch.cursors) {
    const { cursors } = rowsOf(shard)
    if (cursor === null) cursors.delete(consumerGroup)
    else {
      const checksum = cursorChecksum(cursor, shard, consumerGroup)
      cursors.set(consumerGroup, { data: cursor, checksum })
    }
  }
}

/** A disk shares no memory with the process that writes to it. */
function copyOfBatch (
  { deltas, blocks, snapshots, cursors, drops }: StoreBatch
): StoreBatch {
  return {
    deltas: deltas.map(({ shard, delta }) => ({ shard, delta: new Uint8Array(delta) })),
    blocks: blocks.map(given => ({ ...given, block: new Uint8Array(given.block) })),
    snapshots: snapshots.map(({ shard, snapshot }) => ({
      shard,
      snapshot: new Uint8Array(snapshot)
    })),
    cursors: cursors.map(({ shard, consumerGroup, cursor }) => ({
      shard,
      consumerGroup,
      cursor: cursor === null ? null : new Uint8Array(cursor)
    })),
    drops: [...drops]
  }
}

/** @param instead replacement bytes for some blobs */
function copyImage (
  image: DiskImage,
  instead?: ReadonlyMap<Uint8Array, Uint8Array>
): DiskImage {
  const row = ({ data, checksum }: BlobRow): BlobRow => ({
    data: new Uint8Array(instead?.get(data) ?? data),
    checksum
  })
  return new Map([...image].map(([shard, { snapshot, blocks, deltas, cursors }]) => [shard, {
    snapshot: snapshot === undefined ? undefined : row(snapshot),
    blocks: blocks.map(row),
    given: [],
    deltas: deltas.map(delta => ({ seq: delta.seq, ...row(delta) })),
    cursors: new Map([...cursors].map(([group, cursor]) => [group, row(cursor)]))
  }]))
}

/*
 * Makes a store omit everything that a DeltaLogFilter allows it to, so that a node cannot rely on
 * getting more.
 */

export function withFilteredDeltaLogs (inner: ColdReads): ColdReads {
  return {
    ...inner,
    async tail (shard, filter) {
      const whole = await inner.tail(shard)
      if (whole === undefined || filter === undefined) return whole
      const wanted = new Set(filter.keys.map(hashOfKey))
      const deltas = [...blobsIn(whole.deltas)].filter(({ blob }) =>
        keyHashesOfDelta(blob, limits)?.some(hash => wanted.has(hash)) ?? true
      )
      return {
        snapshot: filter.needsSnapshot ? whole.snapshot : null,
        deltas: packBlobs(deltas.map(({ blob }) => [shard, blob]))
      }
    }
  }
}

interface PendingCommit {
  readonly batch: StoreBatch
  settle: (error?: StoreError) => void
}

export type WrittenShard = Pick<StoredShard, 'shard' | 'snapshot' | 'blocks' | 'deltas'>

export class SimDisk {
  /** How long a commit takes. */
  latencyMs: readonly [min: number, max: number] = [0.2, 2]
  full = false
  /** Whether reads of cold shards fail. */
  isUnreadable = false
  hasRotted = false
  /** A shard that a running node considered damaged although no bit was flipped. */
  suspected: number | undefined
  /** Maps each blob with a flipped bit to its original bytes. */
  readonly #rotten = new Map<Uint8Array, Uint8Array>()
  readonly #beforeRot: WrittenShard[] = []
  readonly #notes: WholeShards['notes'] = {}
  readonly #random: SimRandom
  readonly #meta = new Map<string, string>()
  #image: DiskImage = new Map()
  #mayFail = false
  #pending: PendingCommit[] = []
  #copy: { readonly image: DiskImage, readonly atMs: number } | undefined
  #process: SimProcess | undefined

  constructor (random: SimRandom) {
    this.#random = random
  }

  get isEmpty (): boolean {
    return this.#image.size === 0
  }

  /** Returns the rows, for checks of the size of a store. */
  held (): Array<
    {
      readonly shard: number,
      readonly snapshot: Uint8Array | undefined,
      readonly blocks: readonly Uint8Array[],
      readonly deltas: readonly Uint8Array[],
      readonly cursors: number
    }
  > {
    return [...this.#image].map(([shard, { snapshot, blocks, deltas, cursors }]) => ({
      shard,
      snapshot: snapshot?.data,
      blocks: blocks.map(({ data }) => data),
      deltas: deltas.map(({ data }) => data),
      cursors: cursors.size
    }))
  }

  /** Whether a key occurs in the blocks or deltas of a shard. */
  names (shard: number, key: string): boolean {
    const { blocks, deltas } = this.written(shard)
    return [...blocks, ...deltas].some(({ buffer, byteOffset, length }) =>
      Buffer.from(buffer, byteOffset, length).includes(key)
    )
  }

  /** @param spills whether the store lets shards be cold */
  open (process: SimProcess, spills = false): Store {
    if (this.#process?.alive === true) {
      throw new StoreError('this disk is in use by another process')
    }
    this.#process = process
    process.onEnd(() => this.#crash(process))
    return {
      getMeta: name => this.#meta.get(name),
      setMeta: (name, value) => {
        this.#meta.set(name, value)
      },
      shards: () => this.#read(),
      readBlock: (shard, index) =>
        this.#slowly(process, async () => this.#blockAt(shard, index), spills),
      readBlockSync: (shard, index) => {
        this.#assertReadable()
        return this.#blockAt(shard, index)
      },
      cold: spills ? this.#coldReads(process) : undefined,
      commit: batch => this.#commit(process, batch),
      close: async () => {
        if (this.#process === process) this.#process = undefined
      }
    }
  }

  #coldReads (process: SimProcess): ColdReads {
    const inner = withFilteredDeltaLogs(wholeShardReads(() => ({
      numbers: () => [...this.#image.keys()],
      peek: shard => this.#inspect(shard, false)?.stored,
      mend: shard => this.#setAside(shard)?.damaged ?? 0,
      notes: this.#notes
    })))
    let isStarting = true
    return coldReadsBy((method, argument, filter) => {
      // reads at startup never fail, because a supervisor would restart the node
      isStarting &&= method !== 'hotSet'
      this.#mayFail = !isStarting
      const isSuspicion = method === 'mend' && typeof argument === 'number'
      if (isSuspicion && !isStarting && !this.hasRotted) this.suspected = argument
      return this.#slowly<unknown>(process, () => inner[method](argument as never, filter), true)
    })
  }

  /**
   * A read takes a fraction of the latency of a commit. Commits may complete before and after it.
   */
  async #slowly<T> (process: SimProcess, read: () => Promise<T>, takesTime: boolean): Promise<T> {
    if (!takesTime) return await read()
    const wait = () => process.sleep(this.#random.between(...this.latencyMs) / 8)
    await wait()
    this.#assertReadable()
    const found = await read()
    await wait()
    return found
  }

  #assertReadable (): void {
    if (this.isUnreadable && this.#mayFail) {
      throw new StoreError('the disk cannot be read', undefined, { changed: 'no' })
    }
  }

  /** The blobs of a shard as they were written, without later bit flips. */
  written (shard: number): WrittenShard {
    const { snapshot, blocks = [], deltas = [] } = this.#image.get(shard) ?? {}
    const bytesOf = ({ data }: BlobRow): Uint8Array => this.#rotten.get(data) ?? data
    return {
      shard,
      snapshot: snapshot === undefined ? null : bytesOf(snapshot),
      blocks: blocks.map(bytesOf),
      deltas: deltas.map(bytesOf)
    }
  }

  /**
   * Returns `written` for each shard, and also its contents before each quarantine of flipped bits.
   */
  everWritten (): WrittenShard[] {
    return [...this.#beforeRot, ...this.#image.keys().map(shard => this.written(shard))]
  }

  /**
   * Undoes all bit flips in a healed world. The final checks would otherwise find damage that no
   * read has hit.
   */
  undoRot (): void {
    for (const [data, before] of this.#rotten) data.set(before)
    this.#rotten.clear()
  }

  #commit (process: SimProcess, batch: StoreBatch): Promise<void> {
    return new Promise((resolve, reject) => {
      const pending: PendingCommit = {
        batch: copyOfBatch(batch),
        settle: error => error === undefined ? resolve() : reject(error)
      }
      this.#pending.push(pending)
      process.ports.timers.after(this.#random.between(...this.latencyMs), () => {
        // Commits complete in the order of the calls, so all earlier ones complete first.
        while (this.#pending.includes(pending)) {
          const first = this.#pending.shift()
          if (first === undefined) return
          if (this.full) first.settle(new StoreError('the disk is full'))
          else {
            applyBatch(this.#image, first.batch)
            first.settle()
          }
        }
      })
    })
  }

  #crash (process: SimProcess): void {
    if (this.#process !== process) return
    this.#process = undefined
    const pending = this.#pending.splice(0)
    if (this.full) return
    const made = this.#random.int(0, pending.length)
    for (const { batch } of pending.slice(0, made)) applyBatch(this.#image, batch)
    const torn = pending[made]
    if (torn !== undefined && this.#random.chance(0.5)) this.#tear(torn.batch)
  }

  /** Simulates a torn write: half of the last delta of an unconfirmed batch reaches the disk. */
  #tear ({ deltas }: StoreBatch): void {
    const last = deltas[deltas.length - 1]
    if (last === undefined) return
    applyBatch(this.#image, { deltas: [last], blocks: [], snapshots: [], cursors: [], drops: [] })
    const rows = this.#image.get(last.shard)
    const row = rows?.deltas.pop()
    if (rows !== undefined && row !== undefined) {
      rows.deltas.push({ ...row, data: row.data.slice(0, row.data.length >>> 1) })
    }
  }

  /** Flips one bit somewhere. @returns false when there is nothing to damage */
  flipBit (): boolean {
    const blobs: Array<{ data: Uint8Array }> = [...this.#image.values()].flatMap(
      rows => [...rows.snapshot === undefined ? [] : [rows.snapshot], ...rows.blocks,
        ...rows.deltas, ...rows.cursors.values()]
    ).filter(({ data }) => data.length > 0)
    if (blobs.length === 0) return false
    const { data } = this.#random.pick(blobs)
    this.hasRotted = true
    if (!this.#rotten.has(data)) this.#rotten.set(data, data.slice())
    const at = this.#random.int(0, data.length - 1)
    data[at] = (data[at] ?? 0) ^ (1 << this.#random.int(0, 7))
    return true
  }

  /** Remembers the rows as they are now, for restoreCopy. */
  takeCopy (nowMs: number): void {
    this.#copy = { image: copyImage(this.#image, this.#rotten), atMs: nowMs }
  }

  /** Puts back the rows that takeCopy remembered, or none. */
  restoreCopy (): void {
    this.#image = this.#copy === undefined ? new Map() : copyImage(this.#copy.image)
  }

  /** When takeCopy was called; 0 if never. */
  get copiedMs (): number {
    return this.#copy?.atMs ?? 0
  }

  wipe (): void {
    this.#image = new Map()
    this.#meta.clear()
    this.#beforeRot.length = 0
    this.#copy = undefined
  }

  #blocksOf (shard: number): Array<Uint8Array | undefined> {
    return (this.#image.get(shard)?.blocks ?? []).map((_, index) => this.#blockAt(shard, index))
  }

  /** Returns undefined if the block is damaged. */
  #blockAt (shard: number, index: number): Uint8Array | undefined {
    const { data, checksum } = this.#image.get(shard)?.blocks[index] ?? {}
    return data !== undefined && checksum === blockChecksum(data, shard, index)
      ? data.slice()
      : undefined
  }

  *#read (): Iterable<StoredShard> {
    for (const shard of [...this.#image.keys()].sort((a, b) => a - b)) {
      const stored = this.#setAside(shard)
      this.#image.get(shard)?.given.splice(0)
      if (stored !== undefined) yield structuredClone(stored)
    }
  }

  #inspect (shard: number, withBlocks: boolean): Inspection | undefined {
    const rows = this.#image.get(shard)
    return rows && inspectShard({
      shard,
      snapshot: rows.snapshot && { ...rows.snapshot, data: rows.snapshot.data.slice() },
      blocks: withBlocks ? this.#blocksOf(shard) : rows.blocks.map(({ data }) => data),
      deltas: rows.deltas,
      cursors: [...rows.cursors].sort(([a], [b]) => a < b ? -1 : 1)
        .map(([consumerGroup, row]) => ({ consumerGroup, ...row, data: row.data.slice() }))
    })
  }

  #setAside (shard: number): StoredShard | undefined {
    const [rows, found] = [this.#image.get(shard), this.#inspect(shard, true)]
    if (rows === undefined || found === undefined) return undefined
    if (this.hasRotted && found.stored.damaged > 0) this.#beforeRot.push(this.written(shard))
    if (found.snapshotLost) {
      rows.snapshot = undefined
      rows.blocks = []
    }
    rows.deltas = rows.deltas.slice(0, found.deltasKept)
    for (const name of found.consumerGroupsLost) rows.cursors.delete(name)
    return found.stored
  }
}
