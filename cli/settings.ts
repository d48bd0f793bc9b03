/**
 * Resolves the settings of a command from all their sources (SPEC N1).
 *
 * Settings come in layers: defaults, a config file or a context, the environment, and flags. Each
 * setting takes its value from the last layer that names it, and remembers that source for
 * messages. A file and a context are never combined, because the login of one cluster must not be
 * sent to the servers of another.
 */
import { existsSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { dirname, isAbsolute, join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { parse, printParseErrorCode, type ParseError } from 'jsonc-parser'
import { messageOf } from '../engine/base/thrown.js'
import { describe, isPlainObject, knownNames } from '../engine/checks/arguments.js'
import { ConfigError } from '../engine/errors.js'
import { limits, limitsWith, type Limits } from '../engine/limits.js'
import { ClientConfig, nodeConfig, unwrapOptional, type Described } from '../node/config.js'
import { canCombine, LOGIN_SECRETS } from '../replication/nats/credentials.js'
import { withoutLogin } from '../replication/nats/dialer.js'
import { checkToken } from '../replication/transport/subjects.js'
import { makeFolder } from '../storage/stores/files.js'

type SettingTree = Record<string, unknown>

export interface GivenSetting {
  readonly path: readonly string[]
  readonly value: unknown
  /** The name of the file, variable or flag, for messages. */
  readonly source: string
}

export const BY_DEFAULT = 'default'

/**
 * Flattens a tree into one setting per leaf. An empty object is a leaf, so `tls: {}` and a cache
 * without settings count.
 */
export function settingsIn (
  value: unknown,
  source: string,
  path: readonly string[] = []
): GivenSetting[] {
  if (value === undefined) return []
  if (!isPlainObject(value) || (path.length > 0 && Object.keys(value).length === 0)) {
    return [{ path, value, source }]
  }
  return Object.entries(value).flatMap(([name, part]) => settingsIn(part, source, [...path, name]))
}

export function isAt (
  { path }: Pick<GivenSetting, 'path'>,
  ...beginning: readonly string[]
): boolean {
  return beginning.every((name, i) => path[i] === name)
}

/**
 * Merges layers, with later ones winning. A later login method replaces an earlier one, unless the
 * two can be combined.
 */
export function overlaid (
  ...layers: ReadonlyArray<readonly GivenSetting[]>
): readonly GivenSetting[] {
  return layers.reduce((below, layer) => {
    const replaced = LOGIN_SECRETS.filter(name => layer.some(it => isAt(it, 'nats', name)))
      .flatMap(secret => [
        ...LOGIN_SECRETS.filter(other => !canCombine(secret, other)),
        ...secret.startsWith('pass') ? [] : ['user']
      ])
    const stays = (it: GivenSetting): boolean =>
      !replaced.some(name => isAt(it, 'nats', name)) &&
      !layer.some(later => later.path.length === it.path.length && isAt(it, ...later.path))
    return [...below.filter(stays), ...layer]
  }, [])
}

export function treeOf (settings: readonly GivenSetting[]): SettingTree {
  const tree: SettingTree = {}
  // Plain assignment would mishandle a setting named __proto__, which is rejected by name later.
  const set = (at: SettingTree, name: string, value: unknown) =>
    Object.defineProperty(at, name, { value, enumerable: true, writable: true })
  const within = (at: SettingTree, name: string): SettingTree => {
    if (!Object.hasOwn(at, name) || !isPlainObject(at[name])) set(at, name, {})
    return at[name] as SettingTree
  }
  for (const { path, value } of settings) {
    if (isPlainObject(value)) path.reduce(within, tree)
    else set(path.slice(0, -1).reduce(within, tree), path.at(-1) as string, value)
  }
  return tree
}

/** Names a setting in a message: by its flag, or by its path and source. */
export function nameOfSetting ({ path, source }: GivenSetting): string {
  return source.startsWith('--') ? source : `${path.join('.')} of ${source}`
}

/** Returns the value with secrets hidden. */
export function shownValue ({ path, value }: GivenSetting): unknown {
  if (typeof value === 'function') return '(a function)'
  if (isAt({ path }, 'dashboard', 'adminToken')) return '(hidden)'
  if (path[0] !== 'nats') return value
  if (path[1] === 'pass' || path[1] === 'token') return '(hidden)'
  return path[1] === 'servers' ? withoutLogin([value].flat().join()) : value
}

/*
 * A variable for each setting: `timing.heartbeatMs` is MILLPOND_TIMING_HEARTBEAT_MS. The names come
 * from the schemas, so a new setting has its variable at once (SPEC N1).
 */

export type Environment = Readonly<Record<string, string | undefined>>

/** Lists the dotted name and the type of each setting in a schema. */
function typesIn (schema: Described, name = ''): Array<[name: string, type: string]> {
  const { entries, type } = unwrapOptional(schema) as Described
  if (entries === undefined) return type === 'custom' ? [] : [[name.slice(1), type]]
  return Object.entries(entries).flatMap(([key, part]) => typesIn(part, `${name}.${key}`))
}

export const SETTING_TYPES: ReadonlyMap<string, string> = new Map([
  ...typesIn(nodeConfig(limits)),
  ...typesIn(ClientConfig),
  ['cache', 'string'],
  ['processes', 'number'],
  ['logLevel', 'string'],
  ['metrics.host', 'string'],
  ['metrics.port', 'number'],
  ['metrics.lagEveryMs', 'number'],
  ['dashboard.show', 'string'],
  ['dashboard.hosts', 'string'],
  ['dashboard.adminToken', 'string'],
  ['dashboard.adminTokenFile', 'string'],
  ...Object.keys(limits).map((name): [string, string] => [`limits.${name}`, 'number'])
])

export function variableOf (setting: string): string {
  return `MILLPOND_${setting.replaceAll(/\.|(?=[A-Z])/g, '_').toUpperCase()}`
}

/**
 * An empty variable counts as unset.
 * @throws ConfigError
 */
function settingsOfEnvironment (env: Environment): GivenSetting[] {
  assertNoneMistyped(env)
  return [...SETTING_TYPES].flatMap(([name, type]) => {
    const variable = variableOf(name)
    const text = env[variable] ?? ''
    return text === '' ? [] : settingsIn(valueOf(text, type, variable), variable, name.split('.'))
  })
}

/**
 * Unknown variables are not rejected, because Kubernetes sets some for a service named millpond.
 */
export function unusedVariables (env: Environment): string[] {
  const known = new Set(['config', 'context', ...SETTING_TYPES.keys()].map(variableOf))
  return Object.keys(env).filter(name => name.startsWith('MILLPOND_') && !known.has(name))
}

/**
 * Rejects misplaced underscores. With a mistyped MILLPOND_NATS_TLS_CA_FILE, a command would send
 * its login in the clear.
 */
function assertNoneMistyped (env: Environment): void {
  const letters = (name: string): string => name.replaceAll('_', '')
  for (const name of unusedVariables(env)) {
    const meant = [...SETTING_TYPES.keys()].map(variableOf).find(it =>
      letters(it) === letters(name)
    )
    if (meant !== undefined) {
      throw new ConfigError(`${name} is not a setting; did you mean ${meant}?`)
    }
  }
}

function valueOf (text: string, type: string, variable: string): unknown {
  if (type === 'number') {
    if (text.trim() !== '' && !Number.isNaN(Number(text))) return Number(text)
    throw new ConfigError(`${variable} ${describe(text)}: give a number`)
  }
  if (type === 'boolean') {
    if (text === 'true' || text === 'false') return text === 'true'
    throw new ConfigError(`${variable} ${describe(text)}: give true or false`)
  }
  if (type !== 'record') return text
  try {
    return JSON.parse(text)
  } catch (error) {
    const example = '{"offers":{"shards":64}}'
    throw new ConfigError(`${variable}: ${messageOf(error)}; give JSON, such as ${example}`, error)
  }
}

/*
 * `millpond.config.json`, `.js`, `.mjs` or `.ts`. jiti and jsonc-parser are imported here
 * and nowhere else.
 */

const CONFIG_FILE_NAMES = ['json', 'js', 'mjs', 'ts'].map(ending => `millpond.config.${ending}`)

/**
 * Finds the config file in the working directory.
 * @throws ConfigError if there are several
 */
function findConfigFile (): string | undefined {
  const [first, second] = CONFIG_FILE_NAMES.filter(name => existsSync(name))
  if (second === undefined) return first
  throw new ConfigError(`both ${first} and ${second} exist. Remove one, or give --config`)
}

/** @throws ConfigError naming the file */
async function readConfigFile (file: string, source = file): Promise<GivenSetting[]> {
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

export async function loadConfigFile (file: string): Promise<unknown> {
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

/*
 * A context is a named set of client settings, in a file that only its user can read (SPEC N2). The
 * files are located by the XDG Base Directory Specification, which ignores a relative path.
 */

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
  writeContextFile(
    `${checkToken('context name', withoutLogin(name))}.json`,
    JSON.stringify(settings, null, 2)
  )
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

/*
 * A login belongs to the servers that its source names. It must not go to other servers that a
 * later source names: a server receives a token or a password as it is, and can use it elsewhere.
 */

type Layer = readonly GivenSetting[]

const LOGIN_PATHS = [...['user', ...LOGIN_SECRETS].map(name => ['nats', name]),
  ...['certFile', 'keyFile'].map(name => ['nats', 'tls', name])]

/** The `host:port` of each server, or undefined if the layer names none. */
function addressesIn (layer: Layer): string[] | undefined {
  const servers = layer.findLast(it => isAt(it, 'nats', 'servers'))
  if (servers === undefined) return undefined
  return [servers.value].flat().join().toLowerCase().split(',')
    .map(server => server.trim().replace(/^\w+:\/\/|\/$/g, ''))
    .filter(address => address !== '')
    .map(address => /:\d+$/.test(address) ? address : `${address}:4222`)
}

/**
 * Removes the login of each layer whose servers do not include all that will be dialled. A layer
 * that names no servers gives its login to any.
 * @param warn is called for each login that is removed
 */
function withoutForeignLogins (
  layers: readonly Layer[],
  warn: (text: string) => void
): Layer[] {
  const dialled = addressesIn(layers.flat()) ?? []
  return layers.map(layer => {
    const own = addressesIn(layer) ?? dialled
    if (dialled.every(address => own.includes(address))) return layer
    const login = layer.filter(it => LOGIN_PATHS.some(path => isAt(it, ...path)))
    if (login[0] !== undefined) {
      warn(`the login of ${login[0].source} is not sent: it was configured for other servers`)
    }
    return layer.filter(it => !login.includes(it))
  })
}

export const DEFAULT_SETTINGS = {
  cluster: 'millpond',
  nats: { servers: 'nats://127.0.0.1:4222' }
} as const
export const DEFAULT_CACHE = 'default'

/** Maps commander's option names to the paths of settings. */
const SETTING_OF_FLAG = {
  cluster: 'cluster',
  cache: 'cache',
  name: 'name',
  zone: 'zone',
  host: 'host',
  nats: 'nats.servers',
  natsUser: 'nats.user',
  natsPass: 'nats.pass',
  natsPassFile: 'nats.passFile',
  natsToken: 'nats.token',
  natsTokenFile: 'nats.tokenFile',
  natsNkey: 'nats.nkeyFile',
  natsCreds: 'nats.credsFile',
  tlsCa: 'nats.tls.caFile',
  tlsCert: 'nats.tls.certFile',
  tlsKey: 'nats.tls.keyFile',
  tlsFirst: 'nats.tls.handshakeFirst',
  logLevel: 'logLevel',
  metricsHost: 'metrics.host',
  metricsPort: 'metrics.port',
  lagEvery: 'metrics.lagEveryMs',
  dashboard: 'dashboard.show',
  dashboardHosts: 'dashboard.hosts',
  adminTokenFile: 'dashboard.adminTokenFile'
} as const

/** The flags that the user typed, without defaults. */
export type GivenFlags = Readonly<Record<string, unknown>>

export function flagNamed (name: string): string {
  return `--${name.replaceAll(/[A-Z]/g, letter => `-${letter.toLowerCase()}`)}`
}

/** Replaces the names of NATS settings in a message by their flags. */
export function withFlagNames (message: string): string {
  return Object.entries(SETTING_OF_FLAG).reduce(
    (text, [flag, setting]) =>
      setting.startsWith('nats.')
        ? text.replaceAll(new RegExp(`(?<![\\w/"])${setting}\\b`, 'g'), flagNamed(flag))
        : text,
    message
  )
}

/** @param table maps commander's option names to the paths of settings */
export function settingsOfFlags (
  flags: GivenFlags,
  table: Readonly<Record<string, string>> = SETTING_OF_FLAG
): GivenSetting[] {
  return Object.entries(table).flatMap(([flag, setting]) =>
    settingsIn(flags[flag], flagNamed(flag), setting.split('.'))
  )
}

/** A context always names servers, so that its login is bound to them. */
async function layerOfContext (name: string): Promise<GivenSetting[]> {
  return [
    ...overlaid(settingsIn({ nats: DEFAULT_SETTINGS.nats }, BY_DEFAULT), await readContext(name))
  ]
}

/** @param isNode a node ignores the selected context, or it could join that cluster by accident */
async function baseOf ({ config, context }: GivenFlags, isNode: boolean): Promise<GivenSetting[]> {
  const { MILLPOND_CONFIG, MILLPOND_CONTEXT } = process.env
  const isTyped = config !== undefined || context !== undefined
  const [file, name] = (isTyped ? [config, context] : [MILLPOND_CONFIG, MILLPOND_CONTEXT]) as Array<
    string | undefined
  >
  if (file && name) {
    throw new ConfigError(`the file ${file} and the context ${name} are both given: give one`)
  }
  // An empty flag comes from an unset shell variable, and must not fall back to the selected
  // context.
  if (name || context !== undefined) return await layerOfContext(name ?? '')
  if (file !== undefined) return file === '' ? [] : await readConfigFile(file)
  const found = findConfigFile()
  if (found !== undefined) return await readConfigFile(found)
  const selected = isNode ? undefined : selectedContext()
  return selected === undefined ? [] : await layerOfContext(selected)
}

/**
 * Keeps TLS on even if a later layer names the same servers without `tls://`, and so inherits the
 * login.
 */
function keepingTls (layer: readonly GivenSetting[]): GivenSetting[] {
  const secure = layer.filter(it => isAt(it, 'nats', 'servers') && /\btls:/i.test(String(it.value)))
  return [...secure.map(({ source }) => ({ path: ['nats', 'tls'], value: {}, source })), ...layer]
}

export class Settings {
  constructor (readonly all: readonly GivenSetting[]) {}

  /** @throws ConfigError */
  static async of (flags: GivenFlags, isNode = false): Promise<Settings> {
    const [base, env] = [await baseOf(flags, isNode), settingsOfEnvironment(process.env)]
    const layers = [keepingTls(base), keepingTls(env), settingsOfFlags(flags)]
    const own = withoutForeignLogins(layers, text => process.stderr.write(`millpond: ${text}\n`))
    return new Settings(overlaid(settingsIn(DEFAULT_SETTINGS, BY_DEFAULT), ...own))
  }

  /**
   * Returns the named settings, unchecked, in the form that the library takes.
   * @throws ConfigError
   */
  pick (names: readonly string[]): SettingTree {
    const tree = treeOf(this.all.filter(({ path: [name = ''] }) => names.includes(name)))
    const nats = tree['nats'] as SettingTree | undefined
    if (typeof nats?.['servers'] !== 'string') return tree
    // Text with a login is not split, so it is rejected whole. Otherwise part of a password could
    // be printed.
    const parts = nats['servers'].includes('@') ? [nats['servers']] : nats['servers'].split(',')
    const servers = parts.map(it => it.trim()).filter(it => it !== '')
    if (servers.length > 0) return { ...tree, nats: { ...nats, servers } }
    throw new ConfigError(
      `--nats ${
        JSON.stringify(nats['servers'])
      }: give a NATS server, such as ${DEFAULT_SETTINGS.nats.servers}`
    )
  }

  at (...path: string[]): GivenSetting | undefined {
    return this.all.findLast(it => isAt(it, ...path))
  }

  get cacheNames (): string[] {
    return Object.keys(Object(this.pick(['caches'])['caches'] ?? {}) as object)
  }

  /**
   * The cache that a command should use.
   * @throws ConfigError if that is ambiguous
   */
  get cache (): string {
    const [named, { cacheNames }] = [this.at('cache')?.value, this]
    if (typeof named === 'string') return named
    if (named === undefined && cacheNames.length <= 1) return cacheNames[0] ?? DEFAULT_CACHE
    throw new ConfigError(
      'there are several caches. Give --cache or the setting cache, with one of ' +
        cacheNames.join(', ')
    )
  }

  /** @throws ConfigError */
  get limits (): Limits {
    return this.checked(() =>
      limitsWith(this.pick(['limits'])['limits'] as Limits | undefined ?? {})
    )
  }

  /** Runs a check. @throws ConfigError that also says where the value has come from */
  checked<T> (check: () => T): T {
    try {
      return check()
    } catch (error) {
      if (!(error instanceof ConfigError || error instanceof TypeError)) throw error
      const named = this.all.filter(({ path, source }) =>
        source !== BY_DEFAULT && !source.startsWith('--') &&
        `${error.message.replace(/:/, ' ')} `.startsWith(`${path.join('.')} `)
      )
      const from = named.slice(-1).map(({ source }) => ` (from ${source})`).join()
      throw new ConfigError(error.message + from, error)
    }
  }
}
