/**
 * Scans over all blocks of a stored shard, with only a few in memory at a time. They find records
 * whose keys are not known in advance: those that are due, or that are next in key order.
 *
 * Each scan throws DamageError for a block that is missing, damaged or replaced.
 */
import { checkedBlock, type BlockSource } from './block-reads.js'
import type { Entry } from '../record/entry.js'
import { OrderedMap } from '../base/ordered-map.js'
import { decodeBlock, type Block } from '../blocks/block.js'
import { decodeEntries } from '../log/update.js'
import { heapOfEntry, heapOfKey } from './heap-bytes.js'
import { firstLateBlock, isPage } from '../blocks/snapshot.js'

/** Blocks that are read ahead, because on a busy node each wait costs a turn of the event loop. */
const BLOCKS_AHEAD = 4

/** Whole records, as read from the indexed blocks of one snapshot. */
export interface ScannedRecords {
  /** Identifies that snapshot. */
  readonly checksums: readonly number[]
  readonly records: { get(key: string): readonly Entry[] | undefined }
}

/** @param part 'all' also verifies the key and tombstone pages */
export async function* blocksOf (
  source: BlockSource,
  part: 'indexed' | 'late' | 'all'
): AsyncGenerator<Block, void> {
  const { snapshot } = source
  if (snapshot === null) return
  const { directory, checksums } = snapshot
  const from = part === 'late' ? firstLateBlock(snapshot) : 0
  const to = part === 'indexed' ? directory.length : checksums.length
  const reads: Array<Promise<Uint8Array>> = []
  for (let index = from; index < to; index++) {
    while (reads.length <= BLOCKS_AHEAD && index + reads.length < to) {
      const read = checkedBlock(source, index + reads.length)
      read.catch(() => {}) // It is awaited below.
      reads.push(read)
    }
    const block = await reads.shift() as Uint8Array
    if (!isPage(snapshot, index)) yield decodeBlock(block)
  }
}

/** Goes through the entries of these blocks, superseded ones included. */
export async function eachStored (
  source: BlockSource,
  part: 'indexed' | 'late',
  visit: (entry: Entry) => void
): Promise<void> {
  for await (const { update } of blocksOf(source, part)) {
    await source.inTurn(() => decodeEntries(update, source.limits).forEach(visit))
  }
}

export async function scanForKeys (
  source: BlockSource,
  keys: Pick<ReadonlySet<string>, 'has'>
): Promise<ScannedRecords> {
  const found = new OrderedMap<Entry[]>()
  await eachStored(source, 'indexed', entry => {
    if (keys.has(entry.key)) addTo(found, entry.key).push(entry)
  })
  return { checksums: source.snapshot?.checksums ?? [], records: found }
}

function addTo (records: OrderedMap<Entry[]>, key: string): Entry[] {
  let entries = records.get(key)
  if (entries === undefined) records.set(key, entries = [])
  return entries
}

/** The records with the first keys above `after`: as many as fit, and at least one. */
export class KeyRange {
  readonly records = new OrderedMap<Entry[]>()
  /** The last key, if more follow. */
  last: string | null = null
  #capacity: number

  constructor (readonly after: string | null, mostBytes: number) {
    this.#capacity = mostBytes
  }

  includes (key: string): boolean {
    return (this.last === null || key <= this.last) && (this.after === null || key > this.after)
  }

  /** @param entry an entry of the indexed blocks. Omit it for a key from the delta log */
  offer (key: string, entry?: Entry): void {
    if (!this.includes(key)) return
    const entries = addTo(this.records, key)
    if (entry === undefined) return
    this.#capacity -= heapOfEntry(entry) + (entries.push(entry) === 1 ? heapOfKey(key) : 0)
    while (this.#capacity < 0 && this.records.size > 1) this.#dropLast()
  }

  #dropLast (): void {
    const key = this.records.lastKey as string
    const entries = this.records.get(key) ?? []
    for (const entry of entries) this.#capacity += heapOfEntry(entry)
    if (entries.length > 0) this.#capacity += heapOfKey(key)
    this.records.delete(key)
    this.last = this.records.lastKey as string
  }
}
