/**
 * The tarball of this checkout, and a tarball installed into a directory.
 *
 * The install runs without install scripts, and the native binary of better-sqlite3 is then linked
 * from this checkout's own node_modules: compiling it takes about a minute and would test
 * better-sqlite3, not this package. Everything else is what a user gets: the dependency versions
 * come from the tarball's package.json and the files from its `files`.
 */
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { checkout } from '../support/checkout.js'
import { outputOfProgram, QUIET_INSTALL } from './programs.js'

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

/** The command `millpond` of the installation in a directory, as this or another Node runs it. */
export function commandIn (directory: string, node = process.execPath): string[] {
  return [node, join(directory, 'node_modules/millpond/dist/cli/main.js')]
}
