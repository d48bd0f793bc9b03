/**
 * `millpond init [DIR]` writes a starter project (SPEC I14). Existing files are kept and the others
 * are written, because the directory often has a package.json from installing Millpond.
 */
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { errorCodeOf, messageOf } from '../../../engine/base/thrown.js'
import { describe } from '../../../engine/checks/plain.js'
import { ConfigError } from '../../../engine/errors.js'
import { makeFolder } from '../../../storage/stores/files/folders.js'
import { EXIT } from '../../failure.js'
import { writeNdjson, writeText } from '../../output.js'
import { PROJECT_FILES } from './project-files.js'

export async function runInit (
  directory: string,
  { json = false }: { readonly json?: boolean }
): Promise<number> {
  const [written, kept] = [[] as string[], [] as string[]]
  try {
    makeFolder(directory)
    for (const [name, text] of Object.entries(PROJECT_FILES)) {
      if (await create(join(directory, name), text)) written.push(name)
      else kept.push(name)
    }
  } catch (error) {
    throw new ConfigError(
      `directory ${describe(directory)}: ${messageOf(error)}; give a writable directory with ` +
        'free space',
      error
    )
  }
  const lines = [
    ...written.map(name => `wrote ${join(directory, name)}`),
    ...kept.map(name => `kept ${join(directory, name)}, which already exists`),
    '',
    `Next${directory === '.' ? '' : `, in ${directory}`}:`,
    '  npm install <the tarball of millpond>   if it is not installed yet',
    '  node start.mjs                          needs no server; README.md has the next steps'
  ]
  await (json ? writeNdjson([{ directory, written, kept }]) : writeText(`${lines.join('\n')}\n`))
  return EXIT.ok
}

/** Returns false if the name is taken, even by a dangling link. */
async function create (path: string, text: string): Promise<boolean> {
  try {
    await writeFile(path, text, { flag: 'wx' })
    return true
  } catch (error) {
    if (errorCodeOf(error) === 'EEXIST') return false
    await rm(path, { force: true }).catch(() => {}) // the next run would keep a partial file
    throw error
  }
}
