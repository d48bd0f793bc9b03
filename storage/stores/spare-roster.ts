/**
 * Stores the roster when the database has no space for it. A node that does not know which stores
 * have its data would consider itself complete after a restart. So a file beside the database is
 * allocated in full from the start (limits.spareDiskBytes) and is overwritten in place, which also
 * works on a full disk.
 *
 *   0, 0, ...                    the database has the roster
 *   checksum, length, roster     this file has the roster
 *   anything else                a write was incomplete, and the roster is lost
 *
 * Some file systems need new space even for a write in place. There the file is truncated, and
 * written again in the space that this frees.
 */
import { appendFileSync, closeSync, existsSync, fsyncSync, openSync, readFileSync, rmSync, statSync,
  writeFileSync, writeSync } from 'node:fs'
import { checksum32 } from '../../engine/base/hash.js'
import { messageOf } from '../../engine/base/thrown.js'
import { StoreError } from '../../engine/errors.js'
import { privateFile } from './files/modes.js'

const HEAD_BYTES = 8

export class SpareRoster {
  readonly #path: string
  readonly #bytes: number
  #text: string | undefined

  constructor (database: string, bytes: number) {
    this.#path = `${database}-roster`
    this.#bytes = bytes
  }

  /** The roster last written here: undefined while the database has it, and '' if it is lost. */
  get text (): string | undefined {
    return this.#text
  }

  /** Allocates the file beside a new database. @throws if there is no space */
  begin (): void {
    writeFileSync(privateFile(this.#path), new Uint8Array(this.#bytes), { flush: true })
  }

  /** Reads what the previous process left. @throws StoreError */
  load (): void {
    if (existsSync(this.#path)) this.#text = spareRosterIn(this.#read())
    // The database came without this file, as a copy may.
    else if (!attempt(() => this.begin())) rmSync(this.#path, { force: true })
  }

  #read (): Buffer {
    try {
      return readFileSync(this.#path)
    } catch (cause) {
      throw new StoreError(
        `cannot read ${this.#path}, which is part of the store (${messageOf(cause)}). Check ` +
          'the permissions of that file',
        cause
      )
    }
  }

  /** @returns whether there was space for the roster */
  put (text: string): boolean {
    const bytes = Buffer.from(text)
    const head = Buffer.alloc(HEAD_BYTES)
    head.writeUInt32LE(checksum32(bytes), 0)
    head.writeUInt32LE(bytes.length, 4)
    const all = Buffer.concat([head, bytes])
    const isKept = attempt(() => this.#writeInPlace(all)) ||
      attempt(() => writeFileSync(privateFile(this.#path), all, { flush: true }))
    this.#text = isKept ? text : ''
    return isKept
  }

  /**
   * Records that the database has the roster.
   * @returns false if that failed. This file then stays authoritative, and gets the next roster too
   */
  clear (): boolean {
    attempt(() => {
      this.#writeInPlace(new Uint8Array(HEAD_BYTES))
      this.#text = undefined
      const missing = this.#bytes - statSync(this.#path).size
      if (missing > 0) appendFileSync(this.#path, new Uint8Array(missing))
    })
    return this.#text === undefined
  }

  #writeInPlace (bytes: Uint8Array): void {
    const file = openSync(this.#path, 'r+')
    try {
      for (let at = 0; at < bytes.length;) at += writeSync(file, bytes, at, bytes.length - at, at)
      fsyncSync(file)
    } finally {
      closeSync(file)
    }
  }
}

export function spareRosterIn (file: Buffer): string | undefined {
  if (file.length < HEAD_BYTES) return ''
  const [checksum, length] = [file.readUInt32LE(0), file.readUInt32LE(4)]
  if (checksum === 0 && length === 0) return undefined
  const text = file.subarray(HEAD_BYTES, HEAD_BYTES + length)
  return checksum32(text) === checksum ? text.toString() : ''
}

/** @returns whether it did not throw */
function attempt (run: () => void): boolean {
  try {
    run()
    return true
  } catch {
    return false
  }
}
