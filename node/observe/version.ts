import { existsSync, readFileSync } from 'node:fs'

/**
 * The version of this package. package.json is two levels above this source file, and three above
 * its build.
 */
export function readVersion (): string {
  const file = ['../../package.json', '../../../package.json']
    .map(path => new URL(path, import.meta.url)).find(url => existsSync(url))
  if (file === undefined) throw new Error('package.json of millpond was not found')
  return (JSON.parse(readFileSync(file, 'utf8')) as { version: string }).version
}
