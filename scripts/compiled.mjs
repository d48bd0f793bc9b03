/**
 * The whole tree as JavaScript, in a folder of its own. Tests start hundreds of processes, and each
 * is ready there in half the time that a loader of TypeScript takes. The sources lie beside what
 * was made of them, for tests that read them or start a program with a loader.
 */
import { spawnSync } from 'node:child_process'
import { cpSync, mkdirSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { root } from './install.mjs'

const NAME = '.compiled'
const LEFT_OUT = ['.git', 'node_modules', 'dist', 'coverage', 'data']

/**
 * Rebuilds it: a file that was deleted must not survive there.
 * @param {string} use who works in it: another one may make its own meanwhile
 * @returns {string} its folder
 */
export function compileTree (use) {
  const name = `${NAME}-${use}`
  const folder = join(root, name)
  rmSync(folder, { recursive: true, force: true })
  mkdirSync(folder)
  for (const entry of readdirSync(root)) {
    if (!LEFT_OUT.includes(entry) && !entry.startsWith(NAME)) {
      cpSync(join(root, entry), join(folder, entry), { recursive: true })
    }
  }
  const tsc = join(root, 'node_modules', 'typescript', 'bin', 'tsc')
  // The types were checked before. Each process would read comments, and maps that are inline.
  const done = spawnSync(process.execPath, [tsc, '-p', 'tsconfig.json', '--noCheck', '--noEmit',
    'false', '--rootDir', '.', '--outDir', name, '--sourceMap', '--removeComments'], {
    cwd: root,
    stdio: ['ignore', 'inherit', 'inherit']
  })
  if (done.status !== 0) throw new Error('the tree could not be compiled')
  return folder
}
