/**
 * `npm run chaos`: the suite runs compiled, as it does from the package. Under a loader each of its
 * nodes would take twice as long to start, and that counts as time to recover.
 */
import { join } from 'node:path'
import { runNode } from '../child.mjs'
import { compileTree } from '../compiled.mjs'
import { ensureInstalled } from '../install.mjs'

ensureInstalled()
runNode([join(compileTree('chaos'), 'cli', 'main.js'), 'chaos', ...process.argv.slice(2)])
