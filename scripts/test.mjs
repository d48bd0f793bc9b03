/**
 * `npm test`: the checks, then the quick tests of the product. With `-- --thorough`, random tests
 *   run all their cases.
 * `npm run test:real`: all other tests. With `-- --ci`, the part of them that CI has time for.
 * `npm run test:only -- <files>`: the tests in those files, without compiling the tree.
 *
 * test-stages.mjs says which tests are which. The last line is always `N passed, N failed`.
 */
import { spawn } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { constants, setPriority, tmpdir } from 'node:os'
import { join } from 'node:path'
import { runChecks } from './checks.mjs'
import { compileTree } from './compiled.mjs'
import { pathWithNatsServer } from './ensure-server.mjs'
import { ensureInstalled, root } from './install.mjs'
import { QUICK_STAGES, realStages } from './test-stages.mjs'
import { writeSuites } from './test-suites.mjs'

const [mode, ...given] = process.argv.slice(2)
const only = mode === '--only' && given.length > 0
const isCi = given.join(' ') === '--ci'
const real = mode === '--real' && (given.length === 0 || isCi)
const isThorough = real ? !isCi : mode === '--thorough'
if (!only && !real && !isThorough && mode !== undefined) {
  console.error(
    'usage: npm test [-- --thorough], npm run test:real [-- --ci], or: ' +
      'npm run test:only -- <files or patterns> [ava options]'
  )
  process.exit(2)
}
/** A test at the lowest priority may go this long without a result. */
const LOW_PRIORITY_QUIET_MS = 25 * 60_000
/** Ends a run that will not finish: well above what all stages take on a slow machine. */
const REAL_TOTAL_MS = (isCi ? 70 : 150) * 60_000

// A file for the new server gets it, also when it is run alone.
const server = given.some(file => file.includes('.nats215.')) ? 'nats-server-2.15' : 'nats-server'
const stages = only ? [[{ files: given, server }]] : real ? realStages(isCi) : QUICK_STAGES

ensureInstalled()
if (!only && !real) {
  const failed = await runChecks()
  if (failed.length > 0) stop(`No test was run: ${failed.join('; ')} failed.`)
}
/** By the name of a nats-server. The quick tests start none. */
const paths = new Map()
try {
  for (const { server: name = 'nats-server' } of only || real ? stages.flat() : []) {
    paths.set(name, pathWithNatsServer(name))
  }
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
  if (!only) writeSuites(cwd)
  const all = { code: 0, counts: {} }
  for (const stage of stages) {
    const runs = await Promise.all(stage.map((run, at) => runAva(run, cwd, at > 0)))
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

/** @param {boolean} isBackground whether it has the lowest priority, and its output is held back */
async function runAva ({ files, options = [], server: name = 'nats-server' }, cwd, isBackground) {
  const timeout = real ? [`--timeout=${isBackground ? LOW_PRIORITY_QUIET_MS : '5m'}`] : []
  const fromMs = performance.now()
  let held = ''
  const print = text => isBackground ? held += text : process.stdout.write(text)
  print(`== tests: ${files.join(' ')}${real ? `, on ${name}` : ''}\n`)
  const leftMs = Math.max(1, Math.round(started + REAL_TOTAL_MS - performance.now()))
  const directory = mkdtempSync(join(tmpdir(), 'millpond-test-'))
  const file = join(directory, 'counts.json')
  try {
    const args = [join(root, 'scripts', 'ava.mjs'), ...files, ...options, ...timeout]
    const ava = spawn(process.execPath, args, {
      cwd,
      env: {
        ...real && { TEST_TOTAL_MS: String(leftMs) },
        ...isBackground && { TEST_QUIET_MS: String(LOW_PRIORITY_QUIET_MS) },
        ...isThorough && { MILLPOND_THOROUGH: '1' },
        ...process.env,
        // Node reads these at each start, in 0.1 s. Tests start hundreds, and only npm needs them.
        NODE_EXTRA_CA_CERTS: undefined,
        MILLPOND_REGISTRY_CERTS: process.env.NODE_EXTRA_CA_CERTS,
        PATH: paths.get(name) ?? process.env.PATH,
        AVA_COUNTS: file,
        MILLPOND_CHECKOUT: root
      },
      stdio: isBackground ? ['ignore', 'pipe', 'pipe'] : ['ignore', 'inherit', 'inherit']
    })
    if (isBackground && ava.pid !== undefined) setPriority(ava.pid, constants.priority.PRIORITY_LOW)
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
