/** How the `store` commands tell how far they are. They block, so they call, and start no timer. */
import type { BeginStep } from './copy-files.js'
import { isDamageError, type ToolFile } from './tool-file.js'

/** @returns to call for each row. Without a listener the table is not counted */
export function countingRows (
  file: ToolFile,
  table: 'blocks' | 'commits' | 'cursors',
  step: string,
  begin: BeginStep | undefined
): () => void {
  const tell = begin?.(step, rowsIn(file, table))
  let done = 0
  return () => tell?.(++done)
}

/** The findings are the same whether anybody watches or not. */
function rowsIn ({ db }: ToolFile, table: string): number | undefined {
  try {
    return db.prepare<[], number>(`SELECT COUNT(*) FROM ${table}`).pluck().get()
  } catch (error) {
    if (isDamageError(error)) return undefined
    throw error
  }
}
