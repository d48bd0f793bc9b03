/** The tarball of this checkout, and a tarball installed into a directory. */
import { cpSync, existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { checkout } from '../support/checkout.js'
import { outputOfProgram, QUIET_INSTALL } from './programs.js'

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

export function installInto (directory: string, tarball: string, flags: string[] = []): void {
  mkdirSync(directory, { recursive: true })
  writeFileSync(join(directory, 'package.json'), '{ "private": true }\n')
  outputOfProgram(['npm', ...QUIET_INSTALL, ...flags, tarball], directory)
}

/**
 * Commits the working tree to a new repository, and installs from its URL. Install scripts must run
 * here, because one of them builds the package.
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
  const install = QUIET_INSTALL.filter(flag => flag !== '--ignore-scripts')
  outputOfProgram(['npm', ...install, `git+${pathToFileURL(repository).href}`], directory)
}

/** The command `millpond` of the installation in a directory. */
export function commandIn (directory: string): string[] {
  return [process.execPath, join(directory, 'node_modules/millpond/dist/cli/main.js')]
}
