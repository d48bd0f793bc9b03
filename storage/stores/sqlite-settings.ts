/** The settings that a SQLite store keeps beside the data. */
import { StoreError } from '../../engine/errors.js'
import { ROSTER } from '../store.js'
import type { SqliteFile, Transaction } from './sqlite-file.js'
import { START_OVER } from './sqlite-errors.js'
import { settingChecksum } from './stored-blobs.js'

export class SqliteSettings {
  readonly #file: SqliteFile
  readonly #isSynced: boolean
  readonly #atomically: Transaction
  /** Whether all settings were verified. */
  #areIntact = false

  /**
   * @param isSynced whether each commit of the file gets an fsync
   * @param atomically runs the transaction that writes a setting
   */
  constructor (file: SqliteFile, isSynced: boolean, atomically: Transaction) {
    this.#atomically = atomically
    this.#file = file
    this.#isSynced = isSynced
  }

  /** @throws StoreError if any setting is damaged */
  get (name: string): string | undefined {
    this.#assertIntact()
    const { spare, sql } = this.#file
    return (name === ROSTER ? spare.text : undefined) ?? sql.getMeta.get(name)?.value
  }

  /**
   * Verifies all settings once. If one name is corrupt, that setting and others would seem unset.
   */
  #assertIntact (): void {
    if (this.#areIntact) return
    let last = ''
    for (const { name, value, checksum } of this.#file.sql.allMeta.all()) {
      if (checksum !== settingChecksum(name, value) || name <= last) {
        throw new StoreError(
          `cannot read the store ${this.#file.path}: its setting '${name}' is damaged. ` +
            START_OVER
        )
      }
      last = name
    }
    this.#areIntact = true
  }

  set (name: string, value: string): void {
    if (name === ROSTER) this.#setRoster(value)
    else this.#write(name, value)
  }

  #setRoster (text: string): void {
    const { spare } = this.#file
    // An older roster in the spare file would win if the process were killed in between.
    const isSpared = spare.text !== undefined && spare.put(text)
    try {
      this.#write(ROSTER, text)
    } catch (error) {
      if (isSpared || spare.put(text)) return
      throw error
    }
    if (spare.text === undefined || spare.clear() || isSpared) return
    throw new StoreError(
      `cannot update the list of known stores in ${this.#file.path}: an older copy in the ` +
        '-roster file beside it cannot be removed or replaced. Check the disk and the ' +
        'permissions of that file'
    )
  }

  #write (name: string, value: string): void {
    const { db, sql } = this.#file
    // All later commits rely on the settings, and after a power cut a node must know from its
    // roster which stores to wait for. So each setting gets an fsync, whatever the durability.
    if (!this.#isSynced) db.pragma('synchronous = FULL')
    try {
      this.#atomically(() => sql.setMeta.run(name, value, settingChecksum(name, value)))
    } finally {
      if (!this.#isSynced) db.pragma('synchronous = NORMAL')
    }
  }
}
