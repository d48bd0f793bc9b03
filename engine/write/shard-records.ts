/**
 * The records of a shard as the merge rules see them: always as mutable objects. A packed record is
 * unpacked on access, and packed again once nothing is pending. The log and the pending entries
 * always refer to an entry in its current form, packed or not.
 */
import { AS_OBJECT, type ShardLog } from '../log/log.js'
import type { Entry } from '../record/entry.js'
import { entriesOf, type Index } from '../record/record.js'
import type { PendingEntries } from './pending.js'
import type { RecordTable } from '../table/record-table.js'

export class ShardRecords implements Index {
  readonly #table: RecordTable
  readonly #log: ShardLog
  readonly #pending: PendingEntries
  /** The ids of the records that may have changed as objects. */
  #touched: Set<number> | undefined

  constructor (table: RecordTable, log: ShardLog, pending: PendingEntries) {
    this.#table = table
    this.#log = log
    this.#pending = pending
  }

  get (key: string): Entry | undefined {
    const id = this.#table.find(key)
    if (id === 0) return undefined
    this.#touch(id)
    if (!this.#table.isPacked(id)) return this.#table.headAt(id)
    const head = this.#table.unpack(id)
    for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
      if (entry.incarnation === 0) this.#pending.unpacked(id, entry)
      else this.#log.moved(entry, AS_OBJECT)
    }
    return head
  }

  /** Call `get` for the key first. */
  set (_key: string, head: Entry): void {
    this.#touch(this.#table.setObjects(head))
  }

  /** Call `get` for the key first. */
  delete (key: string): void {
    this.#table.deleteObjects(key)
  }

  /** The shard's own object for a live entry, which may be passed as a copy. */
  objectOf (entry: Entry): Entry {
    if (entry.first === null) return entry
    return entriesOf(this.get(entry.key)).find(({ incarnation, clock }) =>
      incarnation === entry.incarnation && clock === entry.clock
    ) as Entry
  }

  #touch (id: number): void {
    ;(this.#touched ??= new Set()).add(id)
  }

  /**
   * Packs records that were accessed. Nothing may be pending, and no caller may hold their objects.
   * @returns whether all are packed now
   */
  pack (most = Infinity): boolean {
    this.#table.shrink()
    if (this.#touched === undefined) return true
    let left = most
    for (const id of this.#touched) {
      if (left-- === 0) return false
      this.#touched.delete(id)
      for (let entry = this.#table.pack(id) ?? null; entry !== null; entry = entry.next) {
        this.#log.moved(entry, id)
      }
    }
    this.#touched = undefined
    return true
  }
}
