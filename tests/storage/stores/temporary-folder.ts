/** A folder for the files of one test. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { ExecutionContext } from 'ava'

/** It is removed after the teardowns that the test declares later. */
export function temporaryFolder (t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'millpond-test-'))
  t.teardown(() => rmSync(folder, { recursive: true, force: true }))
  return folder
}
