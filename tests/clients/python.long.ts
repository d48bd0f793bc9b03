/** The Python client: its checks, its own tests, and its programs in the manual, on real nodes. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import test from 'ava'
import { readVersion } from '../../node/observe/metrics.js'
import { blocksOf, readPages } from '../docs/pages.js'
import { startNode, type MillpondProcess } from '../support/millpond-process.js'
import { startNatsServer } from '../support/nats-server.js'
import { installPythonClient, PYTHON_CLIENT, runPython } from '../support/python.js'

/** The server of the pages. */
const SERVER = '127.0.0.1:4222'
const folder = mkdtempSync(join(tmpdir(), 'millpond-python-'))
const teardowns: Array<() => unknown> = []
const programs = blocksOf(readPages(), 'python').map(block => ({
  ...block,
  file: join(folder, `${basename(block.page, '.md').replaceAll('-', '_')}_${block.line}.py`)
}))
let python: string
let url: string
let nodes: MillpondProcess[]

test.before('the client is installed, and two nodes run', async t => {
  t.timeout(300_000)
  python = await installPythonClient(join(folder, 'venv'), true)
  const server = await startNatsServer()
  teardowns.push(() => server.stop())
  url = server.url
  const cache = { shards: 4, groups: 2, replicas: 2 }
  const caches = {
    articles: { ...cache, indexes: { price: 'range' } },
    tests: { ...cache, indexes: { n: 'range' } }
  }
  const config = join(folder, 'millpond.config.json')
  writeFileSync(config, JSON.stringify({ cluster: 'shop', nats: { servers: url }, caches }))
  const scope = { teardown: (end: () => unknown) => void teardowns.push(end) }
  nodes = await Promise.all(
    ['a', 'b'].map(name =>
      startNode(scope, ['--config', config, '--name', name, '--expect-nodes', '2'])
    )
  )
  for (const { file, code } of programs) writeFileSync(file, code.replace(SERVER, url))
})

test.after.always('clean up', async () => {
  for (const end of teardowns.toReversed()) await end()
  rmSync(folder, { recursive: true, force: true })
})

/** It runs outside the client's folder, so that the installed package is imported. */
const unittest = (...modules: string[]): Promise<string> =>
  runPython(python, ['-m', 'unittest', ...modules], {
    cwd: join(PYTHON_CLIENT, 'tests'),
    env: { TEST_NATS: url, TEST_VICTIM_PID: String(nodes[0]?.child.pid) }
  })

test.serial('the client has the version of the package', t => {
  const project = readFileSync(join(PYTHON_CLIENT, 'pyproject.toml'), 'utf8')
  t.true(project.includes(`\nversion = "${readVersion()}"\n`))
})

test.serial('ruff and mypy accept the client, its tests and the documented programs', async t => {
  const files = programs.map(({ file }) => file)
  await t.notThrowsAsync(runPython(python, ['-m', 'ruff', 'check', '--no-cache', '.']))
  await t.notThrowsAsync(runPython(python, ['-m', 'ruff', 'format', '--no-cache', '--diff', '.']))
  await t.notThrowsAsync(
    runPython(python, ['-m', 'mypy', '--strict', '--cache-dir', join(folder, 'mypy'), '.',
      ...files])
  )
})

test.serial('the Python programs of the manual print what it shows (SPEC U9)', async t => {
  t.true(programs.some(({ page }) => page === 'README.md'))
  for (const { file, page, line, output } of programs) {
    t.is(await runPython(python, [file], { cwd: folder }), output as string, `${page}:${line}`)
  }
})

test.serial('the client writes, reads and consumes', async t => {
  await t.notThrowsAsync(unittest('test_records', 'test_consumers'))
})

test.serial('its consumers survive the death of a node', async t => {
  await t.notThrowsAsync(unittest('test_failover'))
})
