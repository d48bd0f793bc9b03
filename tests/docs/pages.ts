/** The pages that a user reads, and the blocks of code in them. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { checkout } from '../support/checkout.js'
import type { Tree } from '../tooling/tree.js'

export const readSource = (path: string): string => readFileSync(join(checkout, path), 'utf8')

export function readPages (): Tree {
  const docs = readdirSync(join(checkout, 'docs'), { recursive: true, encoding: 'utf8' })
    .filter(name => name.endsWith('.md')).map(name => `docs/${name}`)
  return new Map(['README.md', 'CHANGELOG.md', ...docs].map(path => [path, readSource(path)]))
}

export interface Block {
  readonly page: string
  /** That of its opening fence. */
  readonly line: number
  readonly code: string
  /** The block of text right after it, which makes it a program that is run. */
  readonly output: string | undefined
}

export function blocksOf (pages: Tree, language: string): Block[] {
  const lines = '((?:(?!```).*\n)*)```\n'
  const fenced = new RegExp(`^\`\`\`${language}\n${lines}(?:\n\`\`\`text\n${lines})?`, 'gm')
  return [...pages].flatMap(([page, text]) =>
    [...text.matchAll(fenced)].map(({ 1: code = '', 2: output, index }) => ({
      page,
      line: text.slice(0, index).split('\n').length,
      code,
      output
    }))
  )
}
