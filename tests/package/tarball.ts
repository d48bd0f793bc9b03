/**
 * The tarball of this checkout, and a tarball installed into a directory.
 *
 * The install runs without install scripts, and the native binary of better-sqlite3 is then linked
 * from this checkout's own node_modules: compiling it takes about a minute and would test
 * better-sqlite3, not this package. Everything else is what a user gets: the dependency versions
 * come from the tarball's package.json and the files from its `files`.
 */
import { cpSync, existsSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { checkout } from '../support/checkout.js'
import { outputOfProgram, QUIET_INSTALL, usersEnv } from './programs.js'

const BINARY = 'node_modules/better-sqlite3/build/Release/better_sqlite3.node'

/** @returns the path of the tarball, and those of the files in it */
export function packInto (directory: string): { tarball: string, files: string[] } {
  outputOfProgram(['npm', 'run', '--silent', 'build'], checkout)
  // The build was that; pack would do it again.
  const [{ filename, files }] = JSON.parse(
    outputOfProgram(['npm', 'pack', '--json', '--ignore-scripts', '--loglevel=error',
      '--pack-destination', directory], checkout)
  ) as [{ filename: string, files: { path: string }[] }]
  return { tarball: join(directory, filename), files: files.map(file => file.path) }
}

export function installInto (directory: string, tarball: string): void {
  mkdirSync(directory, { recursive: true })
  writeFileSync(join(directory, 'package.json'), '{ "private": true }\n')
  outputOfProgram(['npm', ...QUIET_INSTALL, tarball], directory)
  mkdirSync(dirname(join(directory, BINARY)), { recursive: true })
  symlinkSync(join(checkout, BINARY), join(directory, BINARY))
}

/**
 * Commits the working tree to a new repository, and installs from its URL. Install scripts must run
 * here, because one of them builds the package. The compiler fails at once, so npm leaves the
 * optional better-sqlite3 out, and this checkout's is linked in its place.
 */
export function installFromGit (directory: string, repository: string): void {
  const listed = outputOfProgram(['git', 'ls-files', '-z', '--cached', '--others',
    '--exclude-standard'], checkout)
  for (const path of listed.split('\0').filter(each => each !== '')) {
    if (existsSync(join(checkout, path))) cpSync(join(checkout, path), join(repository, path))
  }
  const git = ['git', '-c', 'user.name=test', '-c', 'user.email=test@example.org']
  for (
    const args of [['init'], ['add', '.'], ['commit', '--quiet', '--no-gpg-sign', '-m', 'test']]
  ) {
    outputOfProgram([...git, ...args], repository)
  }

  mkdirSync(directory, { recursive: true })
  writeFileSync(join(directory, 'package.json'), '{ "private": true }\n')
  const env = { ...usersEnv, npm_config_build_from_source: 'true', CC: 'false', CXX: 'false' }
  const install = QUIET_INSTALL.filter(flag => flag !== '--ignore-scripts')
  outputOfProgram(['npm', ...install, `git+${pathToFileURL(repository).href}`], directory, env)
  const driver = 'node_modules/better-sqlite3'
  rmSync(join(directory, driver), { recursive: true, force: true })
  symlinkSync(join(checkout, driver), join(directory, driver))
}

/** The command `millpond` of the installation in a directory, as this or another Node runs it. */
export function commandIn (directory: string, node = process.execPath): string[] {
  return [node, join(directory, 'node_modules/millpond/dist/cli/main.js')]
}
