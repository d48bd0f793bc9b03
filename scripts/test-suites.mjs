/**
 * Joins the `*.test` files of each folder in tests/ into suites, so that they share a process.
 * Loading the product takes longer than most files' tests do.
 *
 * So the files of a folder need distinct titles, must declare their tests without a top-level
 * await, and must restore any global that they change. Their tests run one after the other.
 */
import { readdirSync, writeFileSync } from 'node:fs'
import { join, sep } from 'node:path'

/** A larger folder is split, so that no process is still running long after the others. */
const FILES_PER_SUITE = 45

const SERIAL = "import '../../scripts/serial-tests.mjs'\n"

/** Writes `tests/<folder>/<number>.suite.js` into a compiled tree. */
export function writeSuites (tree) {
  const tests = join(tree, 'tests')
  for (const folder of readdirSync(tests, { withFileTypes: true })) {
    if (!folder.isDirectory()) continue
    const imports = readdirSync(join(tests, folder.name), { recursive: true })
      .filter(file => file.endsWith('.test.js'))
      .sort()
      .map(file => `import './${file.replaceAll(sep, '/')}'\n`)
    const count = Math.ceil(imports.length / FILES_PER_SUITE)
    for (let suite = 0; suite < count; suite++) {
      const own = imports.filter((_, at) => at % count === suite)
      writeFileSync(join(tests, folder.name, `${suite + 1}.suite.js`), SERIAL + own.join(''))
    }
  }
}
