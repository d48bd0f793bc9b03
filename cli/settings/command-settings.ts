/** Settings as the commands take them. */
import { describe } from '../../engine/checks/plain.js'
import { ConfigError } from '../../engine/errors.js'
import { checkClientConfig, ClientConfig } from '../../node/config.js'
import { LOG_LEVELS } from '../../node/observe/logger.js'
import type { ClusterFlags } from '../cluster.js'
import { oneOf, wholeNumber } from '../flags.js'
import type { ObservationFlags } from '../observation.js'
import { table } from '../table.js'
import { isAt, nameOfSetting, shownValue, type GivenSetting } from './layers.js'
import { Settings } from './sources.js'

/**
 * Selects the settings for a client. In a file with `caches`, `timing` and `metrics` belong to the
 * node, and are dropped.
 */
export function clientSettingsOf (settings: Settings): Settings {
  const ofNodes = new Set(settings.all.filter(it => isAt(it, 'caches')).map(it => it.source))
  const isOfNode = (it: GivenSetting): boolean =>
    ofNodes.has(it.source) && (isAt(it, 'timing') || isAt(it, 'metrics'))
  return new Settings(settings.all.filter(it => !isOfNode(it)))
}

export function clusterFlagsOf (settings: Settings): ClusterFlags {
  const client = settings.pick(Object.keys(ClientConfig.entries)) as ClientConfig
  const { cluster } = settings.checked(() => checkClientConfig(client, settings.limits))
  return { cluster, client, limits: settings.limits }
}

/**
 * Returns only the log and metrics settings that are set.
 * @throws ConfigError
 */
export function observationOf (settings: Settings): Partial<ObservationFlags> {
  const read = <T>(path: string[], parse: (name: string) => (text: string) => T): T | undefined => {
    const given = settings.at(...path)
    if (given === undefined) return undefined
    const [{ value }, name] = [given, nameOfSetting({ ...given, path })]
    if (typeof value === 'string' || typeof value === 'number') return parse(name)(String(value))
    throw new ConfigError(`${name} must be a string or a number, got ${describe(value)}`)
  }
  const logLevel = read(['logLevel'], name => oneOf(name, LOG_LEVELS))
  const metricsHost = read(['metrics', 'host'], () => String)
  const metricsPort = read(['metrics', 'port'], name => wholeNumber(name, 0, 65_535))
  const lagEvery = read(['metrics', 'lagEveryMs'], name => wholeNumber(name, 0))
  return {
    ...lagEvery !== undefined && { lagEvery },
    ...logLevel !== undefined && { logLevel },
    ...metricsHost !== undefined && { metricsHost },
    ...metricsPort !== undefined && { metricsPort }
  }
}

/**
 * Formats settings without their secrets, as a table or as one JSON object with `{ value, source }`
 * for each.
 */
export function textOfSettings (settings: readonly GivenSetting[], isJson = false): string {
  const rows = settings.map(it => [it.path.join('.'), shownValue(it), it.source] as const)
  if (isJson) {
    const named = rows.map(([name, value, source]) => [name, { value, source }])
    return `${JSON.stringify(Object.fromEntries(named))}\n`
  }
  const cells = rows.map(([name, value, source]) => [name, JSON.stringify(value), source])
  return table(['setting', 'value', 'source'], cells)
}
