/**
 * The checks of `npm run check` must be able to fail: mistakes are planted in a small project of
 * the same shape, and each has to be found; the project without them has to pass.
 */
import { spawnSync } from 'node:child_process'
import { copyFileSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { checkout } from '../support/checkout.js'

/** Far above what it takes; a process that hangs must not keep this one. */
const PROCESS_MS = 120_000

const CLEAN: Record<string, string> = {
  'package.json': JSON.stringify({ name: 'fixture', type: 'module', dependencies: { yjs: '*' } }),
  'node_modules/yjs/package.json': JSON.stringify({
    name: 'yjs',
    version: '1.0.0',
    main: 'index.js'
  }),
  'node_modules/yjs/index.js': 'exports.Doc = class {}',
  'index.ts': `export { open } from './node/open.js'`,
  'engine/doc.ts':
    `import { Doc } from 'yjs'\nexport type Held = { doc: Doc }\nexport const doc = new Doc()`,
  'engine/topology/routing.ts': `export const place = 1`,
  'engine/topology/topology.ts': `export { place } from './routing.js'`,
  'engine/use.ts': `import { doc } from './doc.js'\nexport const used = doc`,
  'storage/store.ts':
    `import type { Held } from '../engine/doc.js'\nexport type Store = { held: Held }`,
  'storage/stores/sqlite-store.ts':
    `import { copyFileSync, mkdirSync } from 'node:fs'\nexport const make = mkdirSync`,
  'verification/testing/suite.ts':
    `import type { Store } from '../../storage/store.js'\nexport type Suite = (s: Store) => void`,
  'replication/transport.ts': `export type Transport = { subject: string }`,
  'node/open.ts':
    "import type { Store } from '../storage/store.js'\nexport const open = (store: Store): Store " +
    '=> store',
  'tests/open.test.ts': `import { open } from '../node/open.js'\nexport const opened = open`
}

function project (t: ExecutionContext, files: Record<string, string>): string {
  const directory = mkdtempSync(join(tmpdir(), 'millpond-imports-'))
  t.teardown(() => {
    rmSync(directory, { recursive: true })
  })
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, path)), { recursive: true })
    writeFileSync(join(directory, path), text)
  }
  return directory
}

function checkImports (
  t: ExecutionContext,
  planted: Record<string, string>
): { status: number | null, output: string } {
  const script = join(checkout, 'scripts', 'check-imports.mjs')
  const done = spawnSync(process.execPath, [script, project(t, { ...CLEAN, ...planted })], {
    encoding: 'utf8',
    timeout: PROCESS_MS
  })
  return { status: done.status, output: done.stdout + done.stderr }
}

test('imports: a project that keeps the rules passes', t => {
  const { status, output } = checkImports(t, {})
  t.is(status, 0, output)
})

/** By name: the files that make the mistake, and what has to be said of them. */
const MISTAKES: { readonly [name: string]: readonly [Record<string, string>, RegExp] } = {
  'a wrong direction': [{
    'engine/up.ts': `import { open } from '../node/open.js'\nexport const up = open`
  }, /direction-engine: engine\/up\.ts → node\/open\.ts/],
  'a wrong direction for a type only': [{
    'storage/type.ts':
      `import type { Transport } from '../replication/transport.js'\nexport type Bad = Transport`
  }, /direction-storage: storage\/type\.ts → replication\/transport\.ts/],
  'a wrong direction between the folders of a layer': [{
    'replication/repair/repair-scheduler.ts': `export type Repairs = 1`,
    'replication/deltas/bad.ts':
      `import type { Repairs } from '../repair/repair-scheduler.js'\nexport type Bad = Repairs`
  }, /direction-replication-deltas: replication\/deltas\/bad\.ts → replication\/repair/],
  'a folder without a place among those of its layer': [{
    'engine/misc/thing.ts': `export const thing = 1`,
    'engine/misplaced.ts': `export { thing } from './misc/thing.js'`
  }, /folders-of-engine: engine\/misplaced\.ts → engine\/misc\/thing\.ts/],
  'a wrong direction in a re-export': [{
    'storage/again.ts': `export type { Transport } from '../replication/transport.js'`
  }, /direction-storage: storage\/again\.ts/],
  'a wrong direction in a dynamic import': [{
    'storage/later.ts':
      `export const later = async (): Promise<unknown> => await import('../node/open.js')`
  }, /direction-storage: storage\/later\.ts/],
  'the product importing a test': [{
    'node/tested.ts': `import { opened } from '../tests/open.test.js'\nexport const bad = opened`
  }, /direction-node: node\/tested\.ts/],
  'the product importing a contract suite': [{
    'storage/suited.ts':
      `import type { Suite } from '../verification/testing/suite.js'\nexport type Suited = Suite`
  }, /direction-storage: storage\/suited\.ts → verification\/testing\/suite\.ts/],
  'the library importing a contract suite': [{
    'adapters.ts': `export type { Suite } from './verification/testing/suite.js'`
  }, /direction-index: adapters\.ts → verification\/testing\/suite\.ts/],
  'a contract suite importing what is built on the port': [{
    'verification/testing/bad.ts':
      `import { open } from '../../node/open.js'\nexport const bad = open`
  }, /direction-testing: verification\/testing\/bad\.ts → node\/open\.ts/],
  'a second importer of a package': [{
    'node/yjs.ts': `import { Doc } from 'yjs'\nexport const bad = Doc`
  }, /yjs: imported by engine\/doc\.ts, node\/yjs\.ts/],
  'disk in the core': [{
    'engine/disk.ts': `import { readFileSync } from 'node:fs'\nexport const bad = readFileSync`
  }, /core-without-io: engine\/disk\.ts → fs/],
  'timers in the core': [{
    'pubsub/timers.ts':
      `import { setTimeout } from 'node:timers/promises'\nexport const bad = setTimeout`
  }, /core-without-io: pubsub\/timers\.ts/],
  'a place computed past the topology': [{
    'node/place.ts':
      `import { place } from '../engine/topology/routing.js'\nexport const bad = place`
  }, /topology-is-asked: node\/place\.ts → engine\/topology\/routing\.ts/],
  'a package that is not declared': [{
    'node/pad.ts': `import 'left-pad'`
  }, /resolvable: node\/pad\.ts → left-pad/]
}

test('imports: of mistakes in different files each is found', t => {
  const planted = Object.values(MISTAKES).map(([files]) => files)
  const { status, output } = checkImports(t, Object.assign({}, ...planted))
  t.is(status, 1, output)
  for (const [name, [, found]] of Object.entries(MISTAKES)) t.regex(output, found, name)
})

test('imports: a cycle is found', t => {
  const { status, output } = checkImports(t, {
    'engine/doc.ts':
      "import { used } from './use.js'\nimport 'yjs'\nexport type Held = typeof used\nexport " +
      'const doc = 1'
  })
  t.is(status, 1, output)
  t.regex(output, /no-cycles: engine\/doc\.ts/)
})

test('imports: a package nobody imports is found', t => {
  const { status, output } = checkImports(t, {
    'engine/doc.ts': `export type Held = 1\nexport const doc = 1`
  })
  t.is(status, 1, output)
  t.regex(output, /yjs: a dependency that no product file imports/)
})

/** Lines of a core file, and whether the lint must object to them. */
const LINES: [line: string, forbidden: boolean][] = [
  ['Date.now()', true],
  [`Date['now']()`, true],
  ['new Date()', true],
  ['Date()', true],
  ['new Date(1).getTime()', false],
  ['Math.random()', true],
  ['Math.floor(1.5)', false],
  ['setTimeout(() => {}, 1)', true],
  ['globalThis.setTimeout(() => {}, 1)', true],
  ['setInterval(() => {}, 1)', true],
  ['setImmediate(() => {})', true],
  ['performance.now()', true],
  ['crypto.randomUUID()', true],
  ['process.hrtime()', true],
  ['queueMicrotask(() => {})', false],
  ['Promise.resolve(1)', true],
  ['JSON.parse("1").length', true]
]

/** Lines of a core file that refer to the limits, and whether the lint must object to them. */
const LIMITED: [line: string, forbidden: boolean][] = [
  [`import { limits } from './limits.js'`, true],
  [`import type { Limits } from './limits.js'`, false],
  [`export { limits as usual } from './limits.js'`, true],
  [`export const most = (of: Limits): number => Math.max(of.most, limits.most)`, false]
]

test('lint: the core reads no clock, rolls no dice, imports no limits and floats no promise', t => {
  const directory = project(t, {
    'tsconfig.json': JSON.stringify({
      extends: join(checkout, 'tsconfig.json'),
      include: ['engine', 'node']
    }),
    'engine/random.ts':
      `import { randomUUID } from 'node:crypto'\nexport const id = randomUUID()\n`,
    // dependency-cruiser with swc does not see every such import; so there must be none.
    'engine/typed.ts': `export type Stats = import('node:fs').Stats\n`,
    'engine/limits.ts': `export const limits = { most: 1 }\nexport type Limits = typeof limits\n`,
    'engine/limited.ts': LIMITED.map(([line]) => `${line}\n`).join(''),
    'engine/lines.ts': LINES.map(([line]) => `${line}\n`).join('') + 'export {}\n',
    // The ports' real implementations live here.
    'node/lines.ts': LINES.slice(0, -2).map(([line]) => `${line}\n`).join('') + 'export {}\n'
  })
  // Paths in overrides count from the directory of the configuration.
  copyFileSync(join(checkout, '.oxlintrc.json'), join(directory, '.oxlintrc.json'))
  symlinkSync(join(checkout, 'scripts'), join(directory, 'scripts'))
  symlinkSync(join(checkout, 'node_modules'), join(directory, 'node_modules'))
  const args = ['-A', 'no-unused-expressions', '-A', 'no-new', '--type-aware', '--format=unix',
    '-A', 'require-module-specifiers', 'engine/lines.ts', 'engine/limited.ts', 'engine/random.ts',
    'engine/typed.ts', 'node/lines.ts']
  const done = spawnSync(
    process.execPath,
    [join(checkout, 'node_modules/oxlint/bin/oxlint'), ...args],
    { cwd: directory, encoding: 'utf8', timeout: PROCESS_MS }
  )
  t.is(done.status, 1, done.stdout + done.stderr)
  for (const [index, [line, forbidden]] of LINES.entries()) {
    t.is(
      done.stdout.includes(`engine/lines.ts:${index + 1}:`),
      forbidden,
      `${line}\n${done.stdout}`
    )
  }
  for (const [index, [line, forbidden]] of LIMITED.entries()) {
    t.is(
      done.stdout.includes(`engine/limited.ts:${index + 1}:`),
      forbidden,
      `${line}\n${done.stdout}`
    )
  }
  t.regex(done.stdout, /engine\/typed\.ts:1:/)
  t.regex(done.stdout, /engine\/random\.ts:1:/)
  t.notRegex(done.stdout, /node\/lines\.ts:.*(?:clock|restricted)/)
})
