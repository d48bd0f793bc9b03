/**
 * A script of this tree, as node runs it. `npm test` has a compiled copy of it, which begins a
 * second sooner than source does.
 */
import { fileURLToPath } from 'node:url'
import { fileOf } from '../../verification/chaos/cluster-nodes.js'

/** @param path from the root of the tree, ending with `.js` @returns the arguments of node */
export function scriptOf (path: string): readonly string[] {
  const file = fileURLToPath(fileOf(`../../${path}`))
  // Source needs a loader, which this process was started with as well.
  return [...file.endsWith('.ts') ? process.execArgv : [], file]
}
