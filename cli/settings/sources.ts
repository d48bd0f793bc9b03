/**
 * The settings of one command, from all their sources (SPEC N1). One file or one context is the
 * base, never both: the login of one cluster must not go to the servers of another.
 */
import { ConfigError } from '../../engine/errors.js'
import { limitsWith, type Limits } from '../../engine/limits.js'
import { findConfigFile, readConfigFile } from './config-file.js'
import { readContext, selectedContext } from './contexts.js'
import { settingsOfEnvironment } from './environment.js'
import { BY_DEFAULT, isAt, overlaid, settingsIn, treeOf, type GivenSetting,
  type SettingTree } from './layers.js'
import { withoutForeignLogins } from './logins.js'

export const DEFAULT_SETTINGS = { cluster: 'millpond', nats: { servers: 'nats://127.0.0.1:4222' } } as const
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
  return [...overlaid(settingsIn({ nats: DEFAULT_SETTINGS.nats }, BY_DEFAULT), await readContext(name))]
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
      `--nats ${JSON.stringify(nats['servers'])}: give a NATS server, such as ${DEFAULT_SETTINGS.nats.servers}`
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
