/**
 * Checks the pages against what they describe: the README's table against the pages, links against
 * the files, recipes against their examples, and command lines against the program.
 */
import { globSync } from 'node:fs'
import test from 'ava'
import { commandsOf } from '../../cli/commands/setup.js'
import { createProgram } from '../../cli/program.js'
import { brokenLinks } from '../package/links.js'
import { checkout } from '../support/checkout.js'
import type { Tree } from '../tooling/tree.js'
import { blocksOf, readPages, readSource } from './pages.js'

const pages = readPages()

/** The README's table of pages is also the navigation of the site. */
function unlisted (all: Tree): string[] {
  const table = all.get('README.md')?.split('\n## Manual\n')[1] ?? ''
  return [...all.keys()].filter(path => path !== 'README.md' && !table.includes(`](${path})`))
}

test('the table in the README lists each page (SPEC U8)', t => {
  t.deepEqual(unlisted(pages), [])
  t.deepEqual(unlisted(new Map([...pages, ['docs/new.md', '']])), ['docs/new.md'])
})

test('each link in a document of the repository leads to a file, folder or heading', t => {
  const files = globSync('**', {
    cwd: checkout,
    exclude: path => /(?:^|\/)(?:node_modules|dist)$/.test(path)
  })
  t.true(files.includes('CONTRIBUTING.md'))
  t.deepEqual(brokenLinks(files, readSource), [])
})

test('each recipe is its example, with the imports of a user (SPEC U9)', t => {
  const recipes = readSource('docs/cookbook.md').split(/^## /m).slice(1)
  t.true(recipes.length >= 6)
  for (const recipe of recipes) {
    const [, path = ''] = /^This is \[(examples\/.+?)\]/m.exec(recipe) ?? []
    const example = readSource(path)
      .replace(/'[./]+connectors\/index\.js'(?: \/\/ .*)?/, "'millpond/connectors'")
      .replace(/'[./]+connectors\/yjs\/index\.js'/, "'millpond/yjs'")
      .replace(/'[./]+index\.js'/, "'millpond'")
    t.deepEqual(blocksOf(new Map([[path, recipe]]), 'ts').map(({ code }) => code), [example])
  }
})

const commands = new Map(commandsOf(createProgram(() => {})).map(facts => [facts.path, facts]))

/** Checks each call of `millpond` in a shell block, or in a code span of the text. */
function unknownWords (all: Tree): string[] {
  const inText = [...all].flatMap(([page, text]) =>
    [...text.matchAll(/`((?:npx )?millpond [^`]+)`/g)].map(([, code = '']) => ({ page, code }))
  )
  const calls = /(?:^|npx |\| |\(|\.bin\/)millpond ([^\n|#)]+)/gm
  return [...blocksOf(all, 'sh'), ...inText].flatMap(({ page, code }) =>
    [...code.replaceAll('\\\n', '').matchAll(calls)].flatMap(([, call = '']) => {
      const words = call.trim().split(/\s+/)
      const outer = commands.get(`millpond ${words[0]}`)
      const inner = commands.get(`millpond ${words[0]} ${words[1]}`)
      if (outer === undefined) return `${page}: ${words[0]}`
      if (outer.below.length > 0 && inner === undefined && /^\w/.test(words[1] ?? '')) {
        return `${page}: ${words[0]} ${words[1]}`
      }
      // A family that is called without a verb lists.
      const { flags: known } = inner ?? outer.below.find(({ name }) => name === 'list') ?? outer
      const flags = known.map(({ name }) => name)
      return words.filter(word => word.startsWith('--') && !flags.includes(word))
        .map(flag => `${page}: ${words[0]} ${flag}`)
    })
  )
}

test('the commands and flags that the pages show are those of the program (SPEC U9)', t => {
  t.deepEqual(unknownWords(pages), [])
  const wrong = '```sh\nnpx millpond node --data d \\\n --disk d\nmillpond store grow\n```\n' +
    'Run `npx millpond shrink`.'
  t.deepEqual(unknownWords(new Map([['a', wrong]])), ['a: node --disk', 'a: store grow',
    'a: shrink'])
})
