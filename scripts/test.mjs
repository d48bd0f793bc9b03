/**
 * `npm test`: the checks, then all tests but the long ones. `npm run test:real`: the long ones, of
 * real processes under faults, seeds of the simulation, and planted bugs (files `*.long.ts`).
 * `npm run test:only -- <files>`: only the tests in those files.
 *
 * The last line is always `N passed, N failed`, with what ava counted.
 */
import { spawn } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { constants, setPriority, tmpdir } from 'node:os'
import { join } from 'node:path'
import { runChecks } from './checks.mjs'
import { compileTree } from './compiled.mjs'
import { pathWithNatsServer } from './ensure-server.mjs'
import { ensureInstalled, root } from './install.mjs'

const [mode, ...given] = process.argv.slice(2)
const only = mode === '--only'
const real = mode === '--real'
if ((only && given.length === 0) || (!only && !real && mode !== undefined)) {
  console.error(
    'usage: npm test, npm run test:real, or: npm run test:only -- <files or patterns> [ava options]'
  )
  process.exit(2)
}
const LONG = 'tests/**/*.long.js'
/** The nodes of these tests share one process. */
const IN_ONE = 'tests/{engine,node,pubsub,replication}/**/*.long.js'
/** Clusters of real processes under faults and load. A second one would be a fault of its own. */
const ALONE = ['tests/real/{stories,planted}.long.js', 'tests/{chaos,package,storage}/**/*.long.js',
  'tests/cli/chaos.long.js', 'tests/examples/pipeline.long.js']
/** As tests/real/support/thorough.ts says. These only show that a benchmark still runs. */
const isThorough = process.env.MILLPOND_THOROUGH === '1'
const LEFT_OUT = isThorough ? [] : ['tests/bench/{repair,sizing,form-and-storage}.long.js']
/** These have virtual time, so they can live on the processor time that others leave. */
const VIRTUAL = 'tests/{sim,fuzz}/**/*.long.js'
/** So long may one of them take at the lowest priority. */
const VIRTUAL_QUIET_MS = 25 * 60_000
/** For all stages together. On two cores and a slow day, all of them take 50 minutes. */
const LONG_TOTAL_MS = (isThorough ? 90 : 58) * 60_000
/**
 * Two files at a time leave V8's helper threads no processor, and most code runs too briefly to pay
 * its optimizing (ADR 33). Three such files took 0.71 of their CPU with these flags.
 */
const THRIFTY =
  '--node-arguments=--interrupt-budget=600000 --single-threaded-gc --min-semi-space-size=16'
/** A run is the arguments of ava. The runs of a stage are side by side: all but the first yield. */
const longStages = given.length > 0
  // An option such as --match may leave one of several runs without tests.
  ? [[[LONG, '--concurrency=1', '--timeout=5m', ...given]]]
  : [
    [[IN_ONE, '--timeout=5m', THRIFTY]],
    [[LONG, ...[IN_ONE, ...ALONE, VIRTUAL, ...LEFT_OUT].map(files => `!${files}`), '--timeout=5m']],
    [[...ALONE, '--concurrency=1', '--timeout=5m'], [VIRTUAL, `--timeout=${VIRTUAL_QUIET_MS}`,
      THRIFTY]]
  ]
const stages = only ? [[given]] : real ? longStages : [[['tests/**/*.test.js', THRIFTY]]]

ensureInstalled()
if (!only && !real) {
  const failed = await runChecks()
  if (failed.length > 0) stop(`No test was run: ${failed.join('; ')} failed.`)
}
let PATH
try {
  PATH = pathWithNatsServer()
} catch (error) {
  stop(error.message)
}

const started = performance.now()
const { code, counts } = await runAll()
const {
  passedTests = 0,
  passedKnownFailingTests = 0,
  failedTests = 0,
  failedHooks = 0,
  remainingTests = 0,
  uncaughtExceptions = 0,
  unhandledRejections = 0,
  skippedTests = 0,
  todoTests = 0,
  declaredTests = 0,
  selectedTests = 0,
  files: filesRun = 0
} = counts

const passed = passedTests + passedKnownFailingTests
// Remaining tests were begun and never ended: a timeout, or the end of their process.
let failed = failedTests + failedHooks + remainingTests + uncaughtExceptions + unhandledRejections
const notes = []
if (skippedTests + todoTests > 0) {
  notes.push(`Not run: ${skippedTests} skipped, ${todoTests} to do.`)
}
if (!only && declaredTests > selectedTests) {
  notes.push(
    `${
      declaredTests - selectedTests
    } tests were left out by a test.only; that counts as one failure.`
  )
  failed++
}
if (code !== 0 && failed === 0 && filesRun > 0) {
  // For instance a test file without tests: no single test is to blame.
  notes.push(`ava ended with status ${code}; see above. That counts as one failure.`)
  failed++
}
if (passed + failed === 0) notes.push('No test was run.')
for (const note of notes) console.log(note)
console.log(
  `== tests: ${failed === 0 && passed > 0 ? 'ok' : 'FAILED'} (${
    ((performance.now() - started) / 1000).toFixed(1)
  } s)`
)
console.log(`${passed} passed, ${failed} failed`)
process.exitCode = failed > 0 || passed === 0 ? 1 : 0

/** The stages one after the other: the sums of their counts, and the first status that is not 0. */
async function runAll () {
  // A few files are not worth compiling all.
  const cwd = only ? root : compileTree('tests')
  const all = { code: 0, counts: {} }
  for (const stage of stages) {
    const runs = await Promise.all(stage.map((files, at) => runAva(files, cwd, at > 0)))
    for (const run of runs) {
      process.stdout.write(run.held)
      all.code ||= run.code
      for (const [name, count] of Object.entries(run.counts ?? {})) {
        if (typeof count === 'number') all.counts[name] = (all.counts[name] ?? 0) + count
      }
    }
    const isBroken = runs.some(run => run.isCancelled || run.counts === undefined)
    if (isBroken) return { ...all, code: all.code || 1 }
  }
  return all
}

/** @param {boolean} yields whether it has the lowest priority, and its output is held back */
async function runAva (files, cwd, yields) {
  const fromMs = performance.now()
  let held = ''
  const print = text => yields ? held += text : process.stdout.write(text)
  print(`== tests: ava ${files.join(' ')}\n`)
  const leftMs = Math.max(1, Math.round(started + LONG_TOTAL_MS - performance.now()))
  const directory = mkdtempSync(join(tmpdir(), 'millpond-test-'))
  const file = join(directory, 'counts.json')
  try {
    const ava = spawn(process.execPath, [join(root, 'scripts', 'ava.mjs'), ...files], {
      cwd,
      env: {
        ...real && { TEST_TOTAL_MS: String(leftMs) },
        ...yields && { TEST_QUIET_MS: String(VIRTUAL_QUIET_MS) },
        ...process.env,
        // Node reads these at each start, in 0.1 s. Tests start hundreds, and only npm needs them.
        NODE_EXTRA_CA_CERTS: undefined,
        MILLPOND_REGISTRY_CERTS: process.env.NODE_EXTRA_CA_CERTS,
        PATH,
        AVA_COUNTS: file,
        MILLPOND_CHECKOUT: root
      },
      stdio: yields ? ['ignore', 'pipe', 'pipe'] : ['ignore', 'inherit', 'inherit']
    })
    if (yields && ava.pid !== undefined) setPriority(ava.pid, constants.priority.PRIORITY_LOW)
    for (const output of [ava.stdout, ava.stderr]) output?.setEncoding('utf8').on('data', print)
    // A run that is cancelled must not leave test processes behind.
    for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => ava.kill(signal))
    const status = await new Promise(resolve => {
      ava.on('error', () => resolve(1))
      ava.on('close', ended => resolve(ended ?? 1))
    })
    if (real) print(`== that took ${Math.round((performance.now() - fromMs) / 1000)} s\n`)
    return { code: status, counts: readCounts(file), isCancelled: ava.killed, held }
  } finally {
    rmSync(directory, { recursive: true, force: true })
  }
}

function readCounts (file) {
  try {
    return JSON.parse(readFileSync(file, 'utf8'))
  } catch {
    console.log('ava ended without saying what it counted.')
    return undefined
  }
}

function stop (message) {
  console.log(message)
  console.log('0 passed, 0 failed')
  process.exit(1)
}
