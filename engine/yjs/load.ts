/**
 * Loads Yjs at its first use, so that a process without documents never does.
 *
 * Yjs breaks if a process has two copies of it, and its package has an ES module and a CommonJS
 * build. So this takes the CommonJS build if the program has required that, and otherwise the
 * module that the program's own `import` gives.
 */
import { createRequire } from 'node:module'
import type * as Yjs from 'yjs'

export type { Yjs }

const require = createRequire(import.meta.url)
let loaded: typeof Yjs | undefined

export function yjs (): typeof Yjs {
  return loaded ??= (require.cache[require.resolve('yjs')]?.exports ??
    require('./module')) as typeof Yjs
}
