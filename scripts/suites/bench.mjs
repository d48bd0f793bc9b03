/**
 * `npm run bench`: some suites run compiled, as the package does. A loader has a thread in each
 * process, and names each closure when it is made.
 */
import { join } from 'node:path'
import { runNode } from '../child.mjs'
import { compileTree } from '../compiled.mjs'
import { ensureInstalled, root } from '../install.mjs'

const args = process.argv.slice(2)
ensureInstalled()
const COMPILED = ['pipeline', 'growth', 'storage', 'repair', 'heartbeats', 'sizing', 'split']
const program = COMPILED.some(suite => args.includes(suite))
  ? [join(compileTree('bench'), 'bench', 'main.js')]
  : ['--import', import.meta.resolve('tsx'), join(root, 'bench', 'main.ts')]
runNode([...program, ...args])
