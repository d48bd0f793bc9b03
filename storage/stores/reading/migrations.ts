/**
 * Upgrades a file of an earlier release, in one transaction (SPEC S23). This happens only just
 * before the first commit, so a refused start leaves a file that the earlier release can still
 * open.
 */
import { MIGRATIONS, SCHEMA_VERSION } from '../sqlite-schema.js'
import type { SqliteFile } from '../sqlite-file.js'

export function isMigrated (db: SqliteFile['db']): boolean {
  return db.pragma('user_version', { simple: true }) === SCHEMA_VERSION
}

/** @throws the errors of the driver. The file is unchanged then */
export function migrate ({ db, sql }: Pick<SqliteFile, 'db' | 'sql'>): void {
  const from = Number(db.pragma('user_version', { simple: true }))
  if (from === SCHEMA_VERSION) return
  sql.atomically(() => {
    for (let version = from; version < SCHEMA_VERSION; version++) {
      db.exec(MIGRATIONS.get(version) as string)
    }
    db.pragma(`user_version = ${SCHEMA_VERSION}`)
  })
}
