/** The version of this package. */
import { existsSync, readFileSync } from 'node:fs'

/** package.json lies two levels above the source of this file, and three above its build. */
export function readVersion (): string {
  const file = ['../../package.json', '../../../package.json']
    .map(path => new URL(path, import.meta.url)).find(url => existsSync(url))
  if (file === undefined) throw new Error('package.json of millpond was not found')
  return (JSON.parse(readFileSync(file, 'utf8')) as { version: string }).version
}
