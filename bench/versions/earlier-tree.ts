/**
 * The tree of an earlier commit, laid out beside this one for as long as it is measured. It runs
 * with the packages that are installed here.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'

const root = resolve(import.meta.dirname, '../..')
/** Where the program of a replica's process lies, and where it lay before. */
const PROGRAMS = ['bench/engine/engine-process.ts', 'bench/engine-process.ts']

export interface EarlierTree {
  readonly commit: string
  readonly folder: string
  /** The program of a replica's process. */
  readonly program: string
  remove(): void
}

/** @param commit as git takes it, for instance HEAD~3 */
export function earlierTree (commit: string): EarlierTree {
  const git = (...args: string[]): string =>
    execFileSync('git', args, { cwd: root, encoding: 'utf8' }).trim()
  const found = git('rev-parse', '--short', '--verify', `${commit}^{commit}`)
  const directory = mkdtempSync(join(tmpdir(), 'millpond-bench-'))
  const remove = (): void => rmSync(directory, { recursive: true, force: true })
  try {
    const tree = join(directory, 'tree')
    const packed = join(directory, 'tree.tar')
    mkdirSync(tree)
    git('archive', '--format=tar', `--output=${packed}`, found)
    execFileSync('tar', ['-xf', packed, '-C', tree])
    symlinkSync(join(root, 'node_modules'), join(tree, 'node_modules'))
    const program = PROGRAMS.map(path => join(tree, path)).find(existsSync)
    if (program === undefined) throw new Error(`${found} has no benchmark of the engine`)
    return { commit: found, folder: tree, program, remove }
  } catch (error) {
    remove()
    throw error
  }
}
