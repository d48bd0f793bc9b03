/**
 * Runs a TypeScript file of this project: `node scripts/run.mjs cli/main.ts demo --events 1000`.
 * Installs first if needed.
 */
import { resolve } from 'node:path'
import { runNode } from './child.mjs'
import { ensureInstalled, root } from './install.mjs'

const [file, ...args] = process.argv.slice(2)
if (file === undefined) {
  console.error('usage: node scripts/run.mjs <file.ts> [arguments]')
  process.exit(2)
}
ensureInstalled()

runNode(['--import', import.meta.resolve('tsx'), resolve(root, file), ...args])
