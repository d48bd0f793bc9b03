/**
 * The roster, where the database has no room for it. A node that does not know which stores have
 * its data takes itself for complete when it starts again. So a file beside the database has its
 * full size from the start (limits.spareDiskBytes) and is written in place, which works on a full
 * disk as well.
 *
 *   0, 0, ...                    the database has the roster
 *   checksum, length, roster     this file has it
 *   anything else                it could not be written whole, and is lost
 *
 * Some file systems want new room also for what is written in place. There the file is given up,
 * and written anew in the room that this leaves.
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

  /** The roster as it was written last: undefined while the database has it, '' for a lost one. */
  get text (): string | undefined {
    return this.#text
  }

  /** Takes the room, beside a new database. @throws where there is none */
  begin (): void {
    writeFileSync(privateFile(this.#path), new Uint8Array(this.#bytes), { flush: true })
  }

  /** Reads what the last life of the node left. @throws StoreError */
  load (): void {
    if (existsSync(this.#path)) this.#text = spareRosterIn(this.#read())
    // The database came without it, as a copy may.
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

  /** @returns whether there was room for it */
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
   * The database has the roster.
   * @returns false where this failed: what stands here counts, and gets the next one as well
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
