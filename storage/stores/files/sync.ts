/** Flushes files and directories to the disk, on every platform. */
import { closeSync, fsyncSync, openSync } from 'node:fs'
import process from 'node:process'

/**
 * Windows flushes only a writable handle. Never call this for a file that SQLite has open in this
 * process: closing the handle would release its lock.
 */
export function syncFile (path: string): void {
  sync(path, 'r+')
}

/**
 * Makes the names in a directory durable, after a rename for example. Windows has no such call:
 * the flush of a directory fails there with EPERM, and NTFS keeps names in its own journal.
 */
export function syncFolder (path: string): void {
  if (process.platform !== 'win32') sync(path, 'r')
}

function sync (path: string, flags: string): void {
  const handle = openSync(path, flags)
  try {
    fsyncSync(handle)
  } finally {
    closeSync(handle)
  }
}
