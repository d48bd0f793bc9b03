/**
 * A variable for each setting: `timing.heartbeatMs` is MILLPOND_TIMING_HEARTBEAT_MS. The names come
 * from the schemas, so a new setting has its variable at once (SPEC N1).
 */
import { messageOf } from '../../engine/base/thrown.js'
import { describe } from '../../engine/checks/plain.js'
import { ConfigError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import { ClientConfig, nodeConfig } from '../../node/config.js'
import { unwrapOptional, type Described } from '../../node/parse-settings.js'
import { settingsIn, type GivenSetting } from './layers.js'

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
export function settingsOfEnvironment (env: Environment): GivenSetting[] {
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
