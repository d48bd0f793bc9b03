/**
 * `npm run sim`: a single seed runs at once. Many are compiled first: they are a fifth faster then,
 * and a thousand take more than an hour.
 */
import { join } from 'node:path'
import { runNode } from '../child.mjs'
import { compileTree } from '../compiled.mjs'
import { ensureInstalled, root } from '../install.mjs'

const args = process.argv.slice(2)
ensureInstalled()
const isShort = ['--seed', '--help', '-h'].some(option => args.includes(option))
const program = isShort
  ? ['--import', import.meta.resolve('tsx'), join(root, 'verification', 'sim', 'main.ts')]
  : [join(compileTree('sim'), 'verification', 'sim', 'main.js')]
runNode([...program, ...args])
