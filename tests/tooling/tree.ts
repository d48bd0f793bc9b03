/** The source files and documents of this checkout, as text. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { checkout } from '../support/checkout.js'

/** Made by tools, or not ours. */
const SKIPPED = new Set(['node_modules', 'dist', 'coverage', '.git', '.compiled-tests',
  '.compiled-sim', '.compiled-chaos', '.compiled-bench', '.compiled-pipeline', '.compiled-docs'])
const READ = /\.(?:ts|mjs|md|json)$/

/** Path from the root of the checkout, with slashes, to the text of the file. */
export type Tree = ReadonlyMap<string, string>

export function readTree (root = checkout): Tree {
  const tree = new Map<string, string>()
  const visit = (folder: string): void => {
    for (const entry of readdirSync(join(root, folder), { withFileTypes: true })) {
      const path = folder === '' ? entry.name : `${folder}/${entry.name}`
      if (entry.isDirectory() && !SKIPPED.has(entry.name)) visit(path)
      if (entry.isFile() && READ.test(entry.name)) {
        tree.set(path, readFileSync(join(root, path), 'utf8'))
      }
    }
  }
  visit('')
  return tree
}
