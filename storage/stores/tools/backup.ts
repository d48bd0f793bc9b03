/**
 * Backup: copies stores into a new data directory, whether their node runs or not (SPEC S22).
 *
 *   copy into `.partial-*` --> verify and mark the copy --> checkpoint it --> fsync --> rename
 *
 * Invariant: the target is either complete or absent.
 */
import { existsSync, readdirSync, renameSync, statSync } from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'
import type { Limits } from '../../../engine/limits.js'
import { BACKUP } from '../../store.js'
import { makePrivateFolder } from '../files/modes.js'
import { syncFile, syncFolder } from '../files/sync.js'
import { settingChecksum } from '../stored-blobs.js'
import { copyStoreFiles, type BeginStep } from './copy-files.js'
import { withAdvice, assertStoreIsThere, withLockedStore, withScratchFolder } from './tool-file.js'
import { findDamage, orUnreadable, type StoreDamage } from './verify.js'

/** The copy of a damaged store is kept, because a salvage may need it. */
export interface BackedUpStore extends StoreDamage {
  readonly fileBytes: number
}

/**
 * @param to a directory that does not exist yet
 * @returns the result for each store, by its path
 * @throws StoreError. The target does not exist then
 */
export function backUpStores (
  paths: readonly string[],
  to: string,
  limits: Limits,
  begin?: BeginStep
): Map<string, BackedUpStore> {
  const target = resolve(to)
  return withAdvice(`create the backup ${target}`, () => {
    if (existsSync(target)) throw new Error('it already exists. Name a new directory with --to')
    makePrivateFolder(dirname(target))
    return withScratchFolder(`${target}.partial-`, folder => {
      const copies = new Map(paths.map(path => [path, backUp(path, folder, limits, begin)]))
      begin?.('writing to the disk')
      for (const name of readdirSync(folder)) syncFile(join(folder, name))
      syncFolder(folder)
      renameSync(folder, target)
      syncFolder(dirname(target))
      return copies
    })
  })
}

function backUp (path: string, folder: string, limits: Limits, begin?: BeginStep): BackedUpStore {
  return withAdvice(`copy the store ${path} to ${dirname(folder)}`, () => {
    const copy = join(folder, basename(path))
    assertStoreIsThere(path)
    copyStoreFiles(path, copy, limits, undefined, begin)
    const damage = orUnreadable(() =>
      withLockedStore(copy, file => {
        const found = findDamage(file, limits, begin)
        if (found.damaged > 0) return found
        file.db.prepare('REPLACE INTO meta (name, value, checksum) VALUES (?, ?, ?)')
          .run(BACKUP, 'true', settingChecksum(BACKUP, 'true'))
        file.db.pragma('wal_checkpoint(TRUNCATE)') // a close hides errors
        return found
      })
    )
    return { ...damage, fileBytes: statSync(copy).size }
  })
}
