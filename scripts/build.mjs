/** Builds dist/ from scratch: a file that was deleted or moved must not survive in the package. */
import { spawnSync } from 'node:child_process'
import { chmodSync, cpSync, existsSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { ensureInstalled, root } from './install.mjs'

const tsc = join(root, 'node_modules', 'typescript', 'bin', 'tsc')
// `npm ci` runs this file. Installing whenever the lockfile differs could repeat without end.
if (!existsSync(tsc)) ensureInstalled()
rmSync(join(root, 'dist'), { recursive: true, force: true })
const done = spawnSync(process.execPath, [tsc, '-p', 'tsconfig.build.json'], {
  cwd: root,
  stdio: ['ignore', 'inherit', 'inherit']
})
if (done.status !== 0) process.exit(done.status ?? 1)

// These are used as they are written.
for (const path of [join('dashboard', 'page'), join('engine', 'yjs', 'module')]) {
  cpSync(join(root, path), join(root, 'dist', path), { recursive: true })
}

const { bin } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
for (const path of Object.values(bin)) {
  const file = join(root, path)
  if (!readFileSync(file, 'utf8').startsWith('#!')) {
    console.error(`${path} does not start with a #! line`)
    process.exit(1)
  }
  chmodSync(file, 0o755)
}
