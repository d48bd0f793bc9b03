/** package.json against the documents, and the check of links by itself. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { temporaryFolder } from '../storage/stores/temporary-folder.js'
import { checkout } from '../support/checkout.js'
import { brokenLinks } from './links.js'
import { runProgram } from './programs.js'

const read = (path: string): string => readFileSync(join(checkout, path), 'utf8')
const manifest = JSON.parse(read('package.json')) as Record<string, Record<string, string>>

test('DESIGN.md has a reason for each dependency, and for no other (SPEC U5)', t => {
  const listed = (read('DESIGN.md').split('\n## Dependencies\n')[1] ?? '').split(/^### /m).flatMap(
    section =>
      [...section.matchAll(/^\| `([^`]+)` \| \S.{9,} \|$/gm)]
        .map(([, name]) => `${/\((\w+)\)/.exec(section)?.[1]}: ${name}`)
  )
  const declared = Object.entries(manifest).filter(([kind]) => /dependencies$/i.test(kind))
    .flatMap(([kind, packages]) => Object.keys(packages).map(name => `${kind}: ${name}`))
  t.deepEqual(listed.sort(), declared.sort())
})

test('the package is not published without the addresses of its repository (SPEC U3)', t => {
  const folder = temporaryFolder(t)
  const [, script = ''] = manifest['scripts']?.['prepublishOnly']?.split(' ') ?? []
  const check = (fields: object) => {
    writeFileSync(join(folder, 'package.json'), JSON.stringify(fields))
    return runProgram([process.execPath, join(checkout, script)], folder)
  }
  const repository = { type: 'git', url: 'git+https://example.org/millpond.git' }
  const refused = check({ repository, bugs: 'soon' })
  t.is(refused.status, 1)
  t.regex(refused.output, /no https address in homepage, bugs:/)
  t.is(
    check({ repository, homepage: 'https://example.org', bugs: 'https://example.org' }).status,
    0
  )
})

test('a link to no file, folder or heading is found', t => {
  const texts: Record<string, string> = {
    'README.md': '[a](docs/a.md#the-way-back) [b](docs) [c](https://x) [d](docs/a.md#up) `[e](f)`',
    'docs/a.md': '## The `way` back\n[a](../engine/a.ts) [b](#the-way-back)\n[c]: b.md\n'
  }
  t.deepEqual(brokenLinks(Object.keys(texts), path => texts[path] ?? ''), [
    'README.md: docs/a.md#up',
    'docs/a.md: ../engine/a.ts',
    'docs/a.md: b.md'
  ])
})
