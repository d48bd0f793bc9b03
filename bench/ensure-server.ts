/** A benchmark finds the servers that it needs, or installs them, as the tests do. */
import { spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'

const ENSURE_SERVER = fileURLToPath(new URL('../scripts/ensure-server.mjs', import.meta.url))

/** @returns its path. @throws Error that says in one line what is missing */
export function ensureServer (name: string): string {
  const done = spawnSync(process.execPath, [ENSURE_SERVER, name], { encoding: 'utf8' })
  const lastLine = (text: string): string => text.trim().split('\n').at(-1) ?? ''
  if (done.status !== 0) throw new Error(lastLine(done.stderr))
  return lastLine(done.stdout)
}
