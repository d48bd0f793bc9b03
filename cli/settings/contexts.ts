/**
 * Contexts: the settings of a client under a name, each a file that only its user can read
 * (SPEC N2). They lie where the XDG Base Directory Specification says: it ignores a relative path.
 */
import { existsSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { isAbsolute, join } from 'node:path'
import { messageOf } from '../../engine/base/thrown.js'
import { ConfigError } from '../../engine/errors.js'
import { checkToken } from '../../replication/messages/subjects.js'
import { withoutLogin } from '../../replication/transport/nats/nats-options.js'
import { makeFolder } from '../../storage/stores/files/folders.js'
import { readConfigFile } from './config-file.js'
import type { GivenSetting, SettingTree } from './layers.js'

const SELECTED = 'selected'

function pathOf (file = ''): string {
  const given = process.env['XDG_CONFIG_HOME'] ?? ''
  const home = isAbsolute(given) ? given : join(homedir(), '.config')
  return join(home, 'millpond', 'contexts', file)
}

export function contextNames (): string[] {
  const files = existsSync(pathOf()) ? inFolder(() => readdirSync(pathOf())) : []
  return files.flatMap(file => /^(.+)\.json$/.exec(file)?.[1] ?? []).sort()
}

export function selectedContext (): string | undefined {
  if (!existsSync(pathOf(SELECTED))) return undefined
  return inFolder(() => readFileSync(pathOf(SELECTED), 'utf8')).trim()
}

/** @throws ConfigError */
export function readContext (name: string): Promise<GivenSetting[]> {
  return readConfigFile(pathOf(`${existing(name)}.json`), `context ${name}`)
}

/** @throws ConfigError */
export function saveContext (name: string, settings: SettingTree): void {
  // A URL in the place of the name is refused, and must not be quoted with its login.
  write(`${checkToken('context name', withoutLogin(name))}.json`, JSON.stringify(settings, null, 2))
}

/** @param name undefined for none. @throws ConfigError */
export function selectContext (name: string | undefined): void {
  if (name === undefined) inFolder(() => rmSync(pathOf(SELECTED), { force: true }))
  else write(SELECTED, existing(name))
}

/** @throws ConfigError */
export function removeContext (name: string): void {
  if (selectedContext() === name) selectContext(undefined)
  const file = pathOf(`${existing(name)}.json`)
  inFolder(() => rmSync(file))
}

function existing (name: string): string {
  const names = contextNames()
  if (names.includes(name)) return name
  throw new ConfigError(
    `there is no context ${JSON.stringify(name)} (${names.join(', ') || 'none exists'}): see ` +
      'millpond context --help'
  )
}

/** A command that runs meanwhile reads the old file or the new one. */
function write (file: string, text: string): void {
  inFolder(() => {
    makeFolder(pathOf(), { mode: 0o700 })
    const draft = pathOf(`${file}.${process.pid}`)
    writeFileSync(draft, `${text}\n`, { mode: 0o600 })
    renameSync(draft, pathOf(file))
  })
}

function inFolder<T> (work: () => T): T {
  try {
    return work()
  } catch (error) {
    throw new ConfigError(
      `cannot access the contexts: ${messageOf(error)}. Check their directory, which ` +
        'XDG_CONFIG_HOME sets',
      error
    )
  }
}
