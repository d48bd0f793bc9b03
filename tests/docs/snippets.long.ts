/**
 * All TypeScript of the pages compiles. A block with its output after it is a whole program: it
 * is run as it stands, in a project whose `millpond` is this tree.
 */
import { execFile } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { promisify } from 'node:util'
import test, { type ExecutionContext } from 'ava'
import { openNode, type NodeConfig } from '../../index.js'
import { runProgram } from '../package/programs.js'
import { checkout } from '../support/checkout.js'
import { startNatsServer } from '../support/nats-server.js'
import { blocksOf, readPages, type Block } from './pages.js'

const QUICK_START = 'docs/quick-start.md'
/** The server of the pages. A test has one of its own. */
const SERVER = '127.0.0.1:4222'
const ENTRIES = {
  '.': 'index',
  './adapters': 'adapters',
  './testing': 'verification/testing/index',
  './connectors': 'connectors/index',
  './yjs': 'connectors/yjs/index',
  './dashboard': 'dashboard/index'
}
/** A fragment may use these without declaring them. A whole program that does so fails to run. */
const GIVEN = `
  declare const node: import('millpond').MillpondNode
  declare const offers: import('millpond').Cache, prices: import('millpond').Cache
  declare const batch: import('millpond').Batch
  declare const reprice: (...args: unknown[]) => Promise<void>
  declare const pipeline: typeof import('node:stream/promises').pipeline
  declare const { context, propagation, ROOT_CONTEXT }: typeof import('@opentelemetry/api')
`

const pages = readPages()
const blocks = blocksOf(pages, 'ts')
const programs = blocks.filter(({ output }) => output !== undefined)
const project = mkdtempSync(join(tmpdir(), 'millpond-snippets-'))
const nameOf = ({ page, line }: Block): string => `${basename(page, '.md')}-${line}`

function write (path: string, content: string | object): void {
  mkdirSync(dirname(join(project, path)), { recursive: true })
  writeFileSync(
    join(project, path),
    typeof content === 'string' ? content : JSON.stringify(content)
  )
}

const tsc = (...args: string[]): string =>
  runProgram(
    [process.execPath, join(checkout, 'node_modules/typescript/bin/tsc'), ...args],
    project
  )
    .stdout

test.before('the project is written', () => {
  const entries = Object.entries(ENTRIES)
  for (const [, file] of entries) {
    // The sources or their compiled copy, whichever this test runs in.
    const url = import.meta.resolve(`../../${file}.js`)
    write(`node_modules/millpond/${file}.mjs`, `export * from '${url}'`)
  }
  write('node_modules/millpond/package.json', {
    exports: Object.fromEntries(entries.map(([entry, file]) => [entry, `./${file}.mjs`]))
  })
  for (const name of ['better-sqlite3', 'yjs', '@types', '@opentelemetry']) {
    symlinkSync(join(checkout, 'node_modules', name), join(project, 'node_modules', name))
  }
  write('tsconfig.json', {
    extends: join(checkout, 'tsconfig.json'),
    include: ['*.mts', '*.d.ts'],
    compilerOptions: {
      noUnusedLocals: false,
      paths: Object.fromEntries(
        entries.map(([entry, file]) => [join('millpond', entry), [join(checkout, `${file}.ts`)]])
      )
    }
  })
  write('given.d.ts', GIVEN)
  for (const block of blocks) write(`${nameOf(block)}.mts`, block.code)
  write('planted.mts', `await offers.put('lamp', 2.55)`)
})

test.after.always('clean up', () => rmSync(project, { recursive: true, force: true }))

test.serial('each block of TypeScript compiles, and a planted one does not (SPEC U9)', t => {
  const errors = tsc('--pretty', 'false').split('\n').filter(line => /^\S/.test(line))
  t.deepEqual(errors.filter(line => !line.startsWith('planted.mts')), [])
  t.is(errors.length, 1)
})

test.serial('the guides have whole programs only (SPEC U9)', t => {
  for (const guide of ['README', 'quick-start', 'cookbook', 'comparison']) {
    const own = blocks.filter(({ page }) => basename(page, '.md') === guide)
    t.true(own.length > 0 && own.every(block => programs.includes(block)), guide)
  }
})

/** @param all in the order in which they are run, one after the other */
async function assertOutputs (t: ExecutionContext, all: readonly Block[]): Promise<void> {
  for (const block of all) write(`run/${nameOf(block)}.mts`, block.code)
  const loader = import.meta.filename.endsWith('.ts')
    ? ['--import', import.meta.resolve('tsx')]
    : []
  for (const block of all) {
    const args = [...loader, `run/${nameOf(block)}.mts`]
    const { stdout } = await promisify(execFile)(process.execPath, args, {
      cwd: project,
      timeout: 100_000
    })
    t.is(stdout, block.output ?? '', `${block.page}:${block.line}`)
  }
}

for (const page of new Set(programs.map(block => block.page))) {
  if (page === QUICK_START) continue
  test.serial(`the programs of ${page} print what it shows (SPEC U9)`, async t => {
    await assertOutputs(t, programs.filter(block => block.page === page))
  })
}

test.serial('so do those of the quick start, on three nodes of its settings (SPEC U9)', async t => {
  const server = await startNatsServer()
  t.teardown(() => server.stop())
  const [settings] = blocksOf(pages, 'json').filter(({ page }) => page === QUICK_START)
  const config = JSON.parse(settings?.code.replace(SERVER, server.url) ?? '') as NodeConfig
  const nodes = await Promise.all(
    ['a', 'b', 'c'].map(name => openNode({ ...config, name, dataDir: join(project, name) }))
  )
  t.teardown(async () => {
    await Promise.all(nodes.map(node => node.close()))
  })
  await Promise.all(nodes.map(node => node.whenReady()))
  await assertOutputs(
    t,
    programs.filter(({ page }) => page === QUICK_START)
      .map(block => ({ ...block, code: block.code.replace(SERVER, server.url) }))
  )
})
