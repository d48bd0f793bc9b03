/**
 * Creates directories one by one. The `recursive` option of Node's mkdir loops forever if the
 * system returns ENOENT below an existing directory, as Linux does in /proc.
 */
import { existsSync, mkdirSync, statSync } from 'node:fs'
import { dirname } from 'node:path'

export interface FolderOptions {
  /** The mode of each new directory, before the umask. Default: 0o777. */
  readonly mode?: number
  /** Called for each new directory, before the next one is created inside it. */
  readonly onMade?: (path: string) => void
}

/**
 * Creates a directory and its missing parents. An existing one is left unchanged.
 * @throws the errors of mkdirSync
 */
export function makeFolder (path: string, options: FolderOptions = {}): void {
  const above = dirname(path)
  if (above !== path && !existsSync(above)) makeFolder(above, options)
  try {
    mkdirSync(path, options.mode ?? 0o777)
  } catch (error) {
    if (existsSync(path) && statSync(path).isDirectory()) return
    throw error
  }
  options.onMade?.(path)
}
