/**
 * A context is a named set of client settings, in a file that only its user can read (SPEC N2). The
 * files are located by the XDG Base Directory Specification, which ignores a relative path.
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

function contextPath (file = ''): string {
  const given = process.env['XDG_CONFIG_HOME'] ?? ''
  const home = isAbsolute(given) ? given : join(homedir(), '.config')
  return join(home, 'millpond', 'contexts', file)
}

export function contextNames (): string[] {
  const files = existsSync(contextPath()) ? inFolder(() => readdirSync(contextPath())) : []
  return files.flatMap(file => /^(.+)\.json$/.exec(file)?.[1] ?? []).sort()
}

export function selectedContext (): string | undefined {
  if (!existsSync(contextPath(SELECTED))) return undefined
  return inFolder(() => readFileSync(contextPath(SELECTED), 'utf8')).trim()
}

/** @throws ConfigError */
export function readContext (name: string): Promise<GivenSetting[]> {
  return readConfigFile(contextPath(`${existing(name)}.json`), `context ${name}`)
}

/** @throws ConfigError */
export function saveContext (name: string, settings: SettingTree): void {
  // A URL given as the name is rejected, and the error must not quote its login.
  writeContextFile(`${checkToken('context name', withoutLogin(name))}.json`, JSON.stringify(settings, null, 2))
}

/** @param name undefined for none. @throws ConfigError */
export function selectContext (name: string | undefined): void {
  if (name === undefined) inFolder(() => rmSync(contextPath(SELECTED), { force: true }))
  else writeContextFile(SELECTED, existing(name))
}

/** @throws ConfigError */
export function removeContext (name: string): void {
  if (selectedContext() === name) selectContext(undefined)
  const file = contextPath(`${existing(name)}.json`)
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

/** Writes atomically, so that a concurrent command reads either the old file or the new one. */
function writeContextFile (file: string, text: string): void {
  inFolder(() => {
    makeFolder(contextPath(), { mode: 0o700 })
    const draft = contextPath(`${file}.${process.pid}`)
    writeFileSync(draft, `${text}\n`, { mode: 0o600 })
    renameSync(draft, contextPath(file))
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
