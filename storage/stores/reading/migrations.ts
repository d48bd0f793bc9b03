/**
 * Brings a file of an earlier release up to date, in one transaction (SPEC S23). That is done
 * before the first commit: a start that is refused leaves a file that the earlier release opens.
 */
import { MIGRATIONS, SCHEMA_VERSION } from '../sqlite-schema.js'
import type { SqliteFile } from '../sqlite-file.js'

export function isMigrated (db: SqliteFile['db']): boolean {
  return db.pragma('user_version', { simple: true }) === SCHEMA_VERSION
}

/** @throws the errors of the driver; the file is as it was then */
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
