/**
 * Other releases of Node, from the packages that the registry's package `node` installs. They are
 * kept in node_modules/.cache. The binary of better-sqlite3 is built for the Node that runs the
 * tests and loads in no other, so these run on node:sqlite.
 */
import { existsSync, mkdirSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { checkout } from '../support/checkout.js'
import { outputOfProgram, QUIET_INSTALL } from './programs.js'

/** The first that has node:sqlite, and a late one: the module has changed between them. */
const VERSIONS = ['22.13.0', '24.24.0']

const majorOf = (version: string): number => Number.parseInt(version)

export const OTHER_NODES = VERSIONS.filter(each => majorOf(each) !== majorOf(process.versions.node))

/** @returns the path of the program */
export function nodeOfVersion (version: string): string {
  const { platform, arch } = process
  const name = `node-${platform === 'darwin' && arch === 'arm64' ? 'bin-' : ''}${platform}-${arch}`
  const folder = join(checkout, 'node_modules/.cache/nodes', version)
  if (!existsSync(folder)) {
    const partial = `${folder}.partial`
    rmSync(partial, { recursive: true, force: true })
    mkdirSync(partial, { recursive: true })
    outputOfProgram(['npm', ...QUIET_INSTALL, '--prefix', '.', `${name}@${version}`], partial)
    renameSync(partial, folder)
  }
  return join(folder, 'node_modules', name, 'bin/node')
}

export function nodeOfMajor (major: number): string {
  const version = VERSIONS.find(each => majorOf(each) === major)
  if (version === undefined) throw new Error(`Node ${major} is not tested: add it to VERSIONS`)
  return nodeOfVersion(version)
}
