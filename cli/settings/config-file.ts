/**
 * `millpond.config.json`, `.js`, `.mjs` or `.ts`. jiti and jsonc-parser are imported here
 * and nowhere else.
 */
import { existsSync, readFileSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { parse, printParseErrorCode, type ParseError } from 'jsonc-parser'
import { messageOf } from '../../engine/base/thrown.js'
import { knownNames } from '../../engine/checks/known.js'
import { isPlainObject } from '../../engine/checks/plain.js'
import { ConfigError } from '../../engine/errors.js'
import { SETTING_TYPES } from './environment.js'
import { settingsIn, type GivenSetting } from './layers.js'

const CONFIG_FILE_NAMES = ['json', 'js', 'mjs', 'ts'].map(ending => `millpond.config.${ending}`)

/**
 * Finds the config file in the working directory.
 * @throws ConfigError if there are several
 */
export function findConfigFile (): string | undefined {
  const [first, second] = CONFIG_FILE_NAMES.filter(name => existsSync(name))
  if (second === undefined) return first
  throw new ConfigError(`both ${first} and ${second} exist. Remove one, or give --config`)
}

/** @throws ConfigError naming the file */
export async function readConfigFile (file: string, source = file): Promise<GivenSetting[]> {
  if (!existsSync(file)) throw new ConfigError(`${file} does not exist`)
  let given: unknown
  try {
    given = await loadConfigFile(resolve(file))
  } catch (error) {
    throw new ConfigError(`${file} cannot be read: ${messageOf(error)}`, error)
  }
  if (!isPlainObject(given)) {
    throw new ConfigError(
      `${file} must contain an object of settings; a module must export it as default`
    )
  }
  const settings = settingsIn(given, source)
  for (const { path } of settings) assertSetting(path, file)
  return withAbsolutePaths(settings, dirname(file))
}

export function withAbsolutePaths (
  settings: readonly GivenSetting[],
  from: string
): GivenSetting[] {
  return settings.map(setting => {
    const { path, value } = setting
    const isPath = /^(?:dataDir|(?:nats|dashboard)\..*File)$/.test(path.join('.'))
    return isPath && typeof value === 'string' && value !== ''
      ? { ...setting, value: resolve(from, value) }
      : setting
  })
}

async function loadConfigFile (file: string): Promise<unknown> {
  if (!/\.[cm]?[jt]s$/.test(file)) {
    return parseJson(new TextDecoder('utf-8', { fatal: true }).decode(readFileSync(file)))
  }
  const loaded: unknown = file.endsWith('js')
    ? await import(pathToFileURL(file).href)
    : await (await import('jiti')).createJiti(file, { fsCache: false, interopDefault: false })
      .import(file)
  return await (loaded as { readonly default?: unknown }).default
}

/**
 * Accepts comments and trailing commas. An error never quotes the text, which may contain a
 * password.
 */
function parseJson (text: string): unknown {
  const errors: ParseError[] = []
  const value: unknown = parse(text, errors, { allowTrailingComma: true })
  const [first] = errors
  if (first === undefined) return value
  const lines = text.slice(0, first.offset).split(/\r\n?|\n/)
  const fault = printParseErrorCode(first.error).replace(/\B[A-Z]/g, ' $&').toLowerCase()
  throw new SyntaxError(
    `it is not valid JSON in line ${lines.length}, column ${
      (lines.at(-1)?.length ?? 0) + 1
    }: ${fault}`
  )
}

/**
 * Checks every name, because a command uses only some settings and would ignore misspellings in the
 * others.
 */
function assertSetting (path: readonly string[], file: string): void {
  let known = [...SETTING_TYPES.keys(), 'nats.authenticator'].map(name => name.split('.'))
  for (const [depth, name] of path.entries()) {
    const names = [...new Set(known.flatMap(each => each[depth] ?? []))]
    if (names.length === 0) return
    if (!names.includes(name)) {
      const setting = path.slice(0, depth + 1).join('.')
      throw new ConfigError(`${file}: ${setting} is not a setting; ${knownNames(name, names)}`)
    }
    known = known.filter(each => each[depth] === name)
  }
}
