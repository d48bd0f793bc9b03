/**
 * The records of a shard as the merge rules see them: always as objects that they may change. A
 * packed record is unpacked when it is asked for, and packed again once nothing is pending.
 *
 *   invariants   the log and the pending entries refer to an entry in the form that it has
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

  /** After a `get` of the key. */
  set (_key: string, head: Entry): void {
    this.#touch(this.#table.setObjects(head))
  }

  /** After a `get` of the key. */
  delete (key: string): void {
    this.#table.deleteObjects(key)
  }

  /** The object of a live entry, which may be given as a copy. */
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
   * Packs records that were touched. Nothing may be pending, and no caller may hold their objects.
   * @returns whether that was all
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
