/**
 * The package as a user gets it: the tarball of `npm pack`, or a git URL, installed into an empty
 * directory, with its command and its API.
 */
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import anyTest, { type ExecutionContext, type TestFn } from 'ava'
import { brokenLinks } from './links.js'
import { runProgram } from './programs.js'
import { followQuickStart } from './quick-start.js'
import { installFromGit, installInto, packInto } from './tarball.js'
import { checkout } from '../support/checkout.js'

const manifest = JSON.parse(readFileSync(join(checkout, 'package.json'), 'utf8')) as {
  version: string
}

/** Documents that the package has beside docs/. */
const DOCUMENTS = new Set(['README.md', 'LICENSE', 'CHANGELOG.md', 'Dockerfile'])

const test = anyTest as TestFn<undefined>
let directory = ''
let files: string[] = []

function mustRun (
  t: ExecutionContext<undefined>,
  command: string,
  args: string[],
  cwd: string
): string {
  const { status, stdout, output } = runProgram([command, ...args], cwd)
  t.is(status, 0, output)
  return stdout
}

test.before('the package is built, packed and installed', t => {
  t.timeout(300_000)
  directory = mkdtempSync(join(tmpdir(), 'millpond-pack-'))
  const packed = packInto(directory)
  files = packed.files
  installInto(directory, packed.tarball)
})

test.after.always('clean up', () => {
  if (directory !== '') rmSync(directory, { recursive: true, force: true })
})

test.serial('it contains the product and its documents, and neither sources nor tests', t => {
  for (
    const path of ['dist/index.js', 'dist/index.d.ts', 'dist/adapters.js', 'dist/adapters.d.ts',
      'dist/verification/testing/index.js', 'dist/verification/testing/index.d.ts',
      'dist/verification/sim/index.js', 'dist/verification/sim/index.d.ts',
      'dist/dashboard/page/index.html', 'dist/connectors/index.js', 'dist/connectors/index.d.ts',
      'dist/cli/main.js', ...DOCUMENTS]
  ) {
    t.true(files.includes(path), `${path} is missing`)
  }
  t.true(files.some(path => path.startsWith('docs/')))
  const stray = files.filter(path =>
    !/^(?:dist|docs|deploy)\/|^examples\/(?:\w+\/)?[^/]+\.ts$/.test(path) &&
    !DOCUMENTS.has(path) && path !== 'package.json'
  )
  t.deepEqual(stray, [])
  t.deepEqual(files.filter(path => /^dist\/(?:tests|bench|examples)\//.test(path)), [])
})

test.serial('each link of each document leads to a file, folder or heading in it (SPEC U3)', t => {
  const read = (path: string): string =>
    readFileSync(join(directory, 'node_modules/millpond', path), 'utf8')
  t.deepEqual(brokenLinks(files, read), [])
  const fewer = files.filter(path => path !== 'examples/own-store.ts')
  t.true(brokenLinks(fewer, read).includes('docs/testing.md: ../examples/own-store.ts'))
})

test.serial('the command is executable and knows its version', t => {
  t.timeout(60_000)
  const installed = join(directory, 'node_modules/millpond/dist/cli/main.js')
  t.true(existsSync(installed))
  t.not(statSync(installed).mode & 0o111, 0)
  t.is(
    mustRun(t, 'npx', ['--no-install', 'millpond', '--version'], directory).trim(),
    manifest.version
  )
  t.regex(mustRun(t, 'npx', ['--no-install', 'millpond', '--help'], directory), /Usage: millpond/)
})

test.serial('a program opens a node, puts a record and gets it back', t => {
  t.timeout(60_000)
  writeFileSync(
    join(directory, 'program.mjs'),
    `
    import { openNode } from 'millpond'
    const caches = { offers: { shards: 4, replicas: 1 } }
    const node = await openNode({ cluster: 'pack-test', caches })
    const offers = node.cache('offers')
    await offers.put('offer-1', { price: 12, title: 'Mill' })
    console.log(JSON.stringify(await offers.get('offer-1')))
    await node.close()
  `
  )
  const record = mustRun(t, process.execPath, ['program.mjs'], directory)
  t.regex(record, /"price":12/)
  t.regex(record, /"title":"Mill"/)
})

const USES_DOCUMENTS = `
  async function main () {
    const node = await openNode({ cluster: 'pack-test', caches: { pages: { shards: 4 } } })
    const [pages, doc] = [node.cache('pages'), new Y.Doc()]
    await pages.edit('k', 'page', page => page.getMap('m').set('text', new Y.Text('a')))
    const provider = new MillpondProvider(pages, 'k', 'page', doc)
    await provider.whenSynced
    console.log(doc.getMap('m').get('text') instanceof Y.Text)
    await node.close()
  }
  console.error = console.log // Yjs warns there of a second copy
  main()
`

test.serial('a program shares its Yjs with Millpond, by import or by require (SPEC E35)', t => {
  t.timeout(60_000)
  const programs = {
    'documents.mjs': `
      import { openNode } from 'millpond'
      import { MillpondProvider } from 'millpond/yjs'
      import * as Y from 'yjs'`,
    'documents.cjs': `
      const { openNode } = require('millpond')
      const { MillpondProvider } = require('millpond/yjs')
      const Y = require('yjs')`
  }
  for (const [name, imports] of Object.entries(programs)) {
    writeFileSync(join(directory, name), imports + USES_DOCUMENTS)
    t.is(mustRun(t, process.execPath, [name], directory), 'true\n', name)
  }
})

test.serial('a program loads Yjs only when it uses a document (SPEC E35)', t => {
  t.timeout(60_000)
  writeFileSync(
    join(directory, 'lazy.mjs'),
    `
    import { registerHooks } from 'node:module'
    let isLoaded = false
    registerHooks({
      load: (url, context, next) => {
        isLoaded ||= url.includes('/node_modules/yjs/')
        return next(url, context)
      }
    })
    const { openNode } = await import('millpond')
    await import('millpond/connectors')
    const node = await openNode({ cluster: 'pack-test', caches: { pages: { shards: 4 } } })
    await node.cache('pages').put('k', { n: 1 })
    await node.cache('pages').get('k')
    console.log(isLoaded)
    await node.cache('pages').edit('k', 'page', doc => doc.getText('t').insert(0, 'a'))
    console.log(isLoaded)
    await node.close()
  `
  )
  t.is(mustRun(t, process.execPath, ['lazy.mjs'], directory), 'false\ntrue\n')
})

test.serial('a program serves the dashboard with all its files (SPEC W1)', t => {
  t.timeout(60_000)
  writeFileSync(
    join(directory, 'page.mjs'),
    `
    import { createMetrics, serveMetrics } from 'millpond'
    import { createDashboard } from 'millpond/dashboard'
    const metrics = createMetrics()
    const server = await serveMetrics(metrics, { port: 0, dashboard: createDashboard(metrics) })
    for (const path of ['/', '/page/app.mjs', '/page/preact.mjs', '/page/htm.mjs']) {
      console.log((await fetch(new URL(path, server.url))).status)
    }
    await server.close()
  `
  )
  t.is(mustRun(t, process.execPath, ['page.mjs'], directory), '200\n'.repeat(4))
})

test.serial('a contract suite runs under node:test against an adapter of the package', t => {
  t.timeout(60_000)
  writeFileSync(
    join(directory, 'store.test.mjs'),
    `
    import { test } from 'node:test'
    import { MemoryDisk } from 'millpond/adapters'
    import { storeContract } from 'millpond/testing'
    storeContract({ test, name: 'memory', createPlace: () => new MemoryDisk() })
  `
  )
  const report = mustRun(
    t,
    process.execPath,
    ['--test', '--test-reporter=tap', 'store.test.mjs'],
    directory
  )
  t.regex(report, /^# fail 0$/m)
  t.true(Number(/^# pass (\d+)$/m.exec(report)?.[1]) >= 15, report)
})

test.serial('a CommonJS program requires each entry point, and gets the same as import', t => {
  t.timeout(60_000)
  writeFileSync(
    join(directory, 'program.cjs'),
    `
    const { exports: entries } = require('millpond/package.json')
    const names = Object.keys(entries).filter(entry => !entry.endsWith('.json'))
      .map(entry => 'millpond' + entry.slice(1))
    const required = names.map(name => require(name))
    async function main () {
      for (const [at, name] of names.entries()) console.log(required[at] === await import(name))
      const node = await require('millpond')
        .openNode({ cluster: 'c', name: 'a', dataDir: 'd', caches: { offers: { replicas: 1 } } })
      await node.cache('offers').put('k', { price: 12 }, { ack: 'durable' })
      console.log(await node.cache('offers').get('k'))
      await node.close()
    }
    main()
  `
  )
  t.is(
    mustRun(t, process.execPath, ['program.cjs'], directory),
    `${'true\n'.repeat(7)}{ price: 12 }\n`
  )
})

test.serial('the quick start runs from the tarball', async t => {
  t.timeout(120_000)
  await followQuickStart(t, directory)
})

test.serial('an install from a git URL has the same files, and runs the quick start', async t => {
  t.timeout(300_000)
  const project = join(directory, 'from-git')
  installFromGit(project, join(directory, 'repository'))
  const installed = join(project, 'node_modules/millpond')
  t.deepEqual(files.filter(path => !existsSync(join(installed, path))), [])
  await followQuickStart(t, project)
})

test.serial('the types of the package are found and valid (SPEC U4)', t => {
  t.timeout(60_000)
  writeFileSync(
    join(directory, 'program.mts'),
    `
    import { openNode, type Cache, type Change, type Wiring } from 'millpond'
    import { connectNats, limits, limitsWith, MemoryDisk, systemPorts, type Network, type Store,
      type Transport } from 'millpond/adapters'
    import { storeContract, transportContract, type DeclareTest } from 'millpond/testing'
    const caches = { offers: { shards: 4, replicas: 1 } }
    const store: Store = new MemoryDisk().open()
    const network: Network = {
      connect: (name, { onProblem }): Promise<Transport> =>
        connectNats({ servers: 'nats://127.0.0.1:4222', name, limits, onProblem, ...systemPorts })
    }
    const wiring: Wiring = { network, openStore: () => store }
    const node = await openNode({ cluster: 'pack-test', caches }, wiring)
    await node.cache('offers').put('offer-1', { price: 12 })
    await node.close()
    const typed = node.cache('offers', { views: 'counter' })
    const plain: Cache = typed
    typed.handle({ group: 'g' }, change => {
      const views: number | undefined = change.fields.views
      const any: Change = change
    })
    // @ts-expect-error a record has fields
    await node.cache('offers').put('offer-1', 12)
    // @ts-expect-error there is no such bound
    limitsWith({ maxWishes: 3 })
    const test: DeclareTest = (title, run) => { console.log(title); return run() }
    storeContract({ test, name: 'memory', createPlace: () => new MemoryDisk() })
    // @ts-expect-error a place is needed
    storeContract({ test, name: 'memory' })
    transportContract({
      test,
      name: 'nats',
      open: async () => ({
        connect: async (name, options) =>
          await network.connect(name, { onProblem: () => {}, ...options }),
        close: async () => {}
      })
    })
  `
  )
  const tsc = join(checkout, 'node_modules/typescript/bin/tsc')
  mustRun(t, process.execPath, [tsc, '--noEmit', '--strict', '--target', 'ES2025', '--module',
    'NodeNext', '--skipLibCheck', 'program.mts'], directory)
})
