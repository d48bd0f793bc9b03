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

export const USUAL = { cluster: 'millpond', nats: { servers: 'nats://127.0.0.1:4222' } } as const
export const USUAL_CACHE = 'default'

/** By the name of a flag's value, its setting. */
const OF_FLAGS = {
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

/** Only those that were typed. */
export type GivenFlags = Readonly<Record<string, unknown>>

export function flagNamed (name: string): string {
  return `--${name.replaceAll(/[A-Z]/g, letter => `-${letter.toLowerCase()}`)}`
}

/** With the names of flags in the place of those of settings. */
export function withFlagNames (message: string): string {
  return Object.entries(OF_FLAGS).reduce(
    (text, [flag, setting]) =>
      setting.startsWith('nats.')
        ? text.replaceAll(new RegExp(`(?<![\\w/"])${setting}\\b`, 'g'), flagNamed(flag))
        : text,
    message
  )
}

/** @param table by the name of a flag's value, the path of its setting */
export function settingsOfFlags (
  flags: GivenFlags,
  table: Readonly<Record<string, string>> = OF_FLAGS
): GivenSetting[] {
  return Object.entries(table).flatMap(([flag, setting]) =>
    settingsIn(flags[flag], flagNamed(flag), setting.split('.'))
  )
}

/** A context always names servers, so that its login is bound to them. */
async function layerOfContext (name: string): Promise<GivenSetting[]> {
  return [...overlaid(settingsIn({ nats: USUAL.nats }, BY_DEFAULT), await readContext(name))]
}

/** @param isNode a node takes no context that was not named: it would join that cluster unasked */
async function baseOf ({ config, context }: GivenFlags, isNode: boolean): Promise<GivenSetting[]> {
  const { MILLPOND_CONFIG, MILLPOND_CONTEXT } = process.env
  const isTyped = config !== undefined || context !== undefined
  const [file, name] = (isTyped ? [config, context] : [MILLPOND_CONFIG, MILLPOND_CONTEXT]) as Array<
    string | undefined
  >
  if (file && name) {
    throw new ConfigError(`the file ${file} and the context ${name} are both given: give one`)
  }
  // An empty flag is an unset variable of a script, which does not mean the selected context.
  if (name || context !== undefined) return await layerOfContext(name ?? '')
  if (file !== undefined) return file === '' ? [] : await readConfigFile(file)
  const found = findConfigFile()
  if (found !== undefined) return await readConfigFile(found)
  const selected = isNode ? undefined : selectedContext()
  return selected === undefined ? [] : await layerOfContext(selected)
}

/** A later layer may name the same servers without `tls://`, and keep the login. */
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
    return new Settings(overlaid(settingsIn(USUAL, BY_DEFAULT), ...own))
  }

  /** These settings, unchecked, as the library takes them. @throws ConfigError */
  pick (names: readonly string[]): SettingTree {
    const tree = treeOf(this.all.filter(({ path: [name = ''] }) => names.includes(name)))
    const nats = tree['nats'] as SettingTree | undefined
    if (typeof nats?.['servers'] !== 'string') return tree
    // With a login in it, the text is refused whole: a part of a password would be printed.
    const parts = nats['servers'].includes('@') ? [nats['servers']] : nats['servers'].split(',')
    const servers = parts.map(it => it.trim()).filter(it => it !== '')
    if (servers.length > 0) return { ...tree, nats: { ...nats, servers } }
    throw new ConfigError(
      `--nats ${JSON.stringify(nats['servers'])}: give a NATS server, such as ${USUAL.nats.servers}`
    )
  }

  at (...path: string[]): GivenSetting | undefined {
    return this.all.findLast(it => isAt(it, ...path))
  }

  get cacheNames (): string[] {
    return Object.keys(Object(this.pick(['caches'])['caches'] ?? {}) as object)
  }

  /** The cache of a command that uses one. @throws ConfigError where several could be meant */
  get cache (): string {
    const [named, { cacheNames }] = [this.at('cache')?.value, this]
    if (typeof named === 'string') return named
    if (named === undefined && cacheNames.length <= 1) return cacheNames[0] ?? USUAL_CACHE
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
