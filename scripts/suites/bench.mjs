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
const FROM_SOURCE = ['dashboard', 'engine', 'form', 'metrics', 'placement', 'regions', 'turns',
  'versions']
const program = FROM_SOURCE.includes(args[0])
  ? ['--import', import.meta.resolve('tsx'), join(root, 'bench', 'main.ts')]
  : [join(compileTree('bench'), 'bench', 'main.js')]
runNode([...args[0] === 'storage' ? ['--expose-gc'] : [], ...program, ...args])
