/**
 * Progress reporting. The commands block the event loop, so they use callbacks instead of a timer.
 */
import type { BeginStep } from './copy-files.js'
import { isDamageError, type ToolFile } from './tool-file.js'

/** @returns a function to call for each row. Without a listener the table is not counted */
export function countingRows (
  file: ToolFile,
  table: 'blocks' | 'commits' | 'cursors',
  step: string,
  begin: BeginStep | undefined
): () => void {
  const report = begin?.(step, rowsIn(file, table))
  let done = 0
  return () => report?.(++done)
}

/** Ignores damage, so that the findings are the same with and without progress reporting. */
function rowsIn ({ db }: ToolFile, table: string): number | undefined {
  try {
    return db.prepare<[], number>(`SELECT COUNT(*) FROM ${table}`).pluck().get()
  } catch (error) {
    if (isDamageError(error)) return undefined
    throw error
  }
}
