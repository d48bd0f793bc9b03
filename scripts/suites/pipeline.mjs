/**
 * `npm run pipeline`: examples/pipeline runs compiled, with a nats-server on its PATH. Under a
 * loader each of its processes would take twice as long to start.
 */
import { join } from 'node:path'
import { runNode } from '../child.mjs'
import { compileTree } from '../compiled.mjs'
import { pathWithNatsServer } from '../ensure-server.mjs'
import { ensureInstalled } from '../install.mjs'

ensureInstalled()
try {
  process.env.PATH = pathWithNatsServer()
} catch (error) {
  console.error(error.message)
  process.exit(1)
}
runNode([join(compileTree('pipeline'), 'examples', 'pipeline', 'run.js'), ...process.argv.slice(2)])
