/**
 * Turns resolved settings into the checked configuration of a client, a node, its dashboard and its
 * metrics.
 */
import { readFileSync } from 'node:fs'
import { hostname } from 'node:os'
import type { DashboardOptions } from '../dashboard/dashboard.js'
import { checkAccess } from '../dashboard/http.js'
import { errorCodeOf } from '../engine/base/thrown.js'
import { describe } from '../engine/checks/arguments.js'
import { ConfigError } from '../engine/errors.js'
import { limits, type Limits } from '../engine/limits.js'
import { checkClientConfig, checkNodeConfig, ClientConfig, nodeConfig,
  type NodeConfig } from '../node/config.js'
import { LOG_LEVELS } from '../node/observe/logger.js'
import { assertDiallable } from '../replication/nats/nats-transport.js'
import type { ClusterFlags } from './client.js'
import { oneOf, wholeNumber } from './flags.js'
import type { ObservationFlags } from './observation.js'
import { table } from './output.js'
import { MAX_PROCESSES } from './processes.js'
import { BY_DEFAULT, isAt, nameOfSetting, overlaid, Settings, settingsIn, settingsOfFlags,
  shownValue, type GivenFlags, type GivenSetting } from './settings.js'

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

/** Parses a setting that only commands have, as its flag would be parsed. @throws ConfigError */
function read<T> (
  settings: Settings,
  path: string[],
  parse: (name: string) => (text: string) => T
): T | undefined {
  const given = settings.at(...path)
  if (given === undefined) return undefined
  const [{ value }, name] = [given, nameOfSetting({ ...given, path })]
  if (typeof value === 'string' || typeof value === 'number') return parse(name)(String(value))
  throw new ConfigError(`${name} must be a string or a number, got ${describe(value)}`)
}

/**
 * Returns only the log and metrics settings that are set.
 * @throws ConfigError
 */
export function observationOf (settings: Settings): Partial<ObservationFlags> {
  const logLevel = read(settings, ['logLevel'], name => oneOf(name, LOG_LEVELS))
  const metricsHost = read(settings, ['metrics', 'host'], () => String)
  const metricsPort = read(settings, ['metrics', 'port'], name => wholeNumber(name, 0, 65_535))
  const lagEvery = read(settings, ['metrics', 'lagEveryMs'], name => wholeNumber(name, 0))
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

/**
 * Turns the settings below `dashboard` into the dashboard options of `millpond node` (SPEC W2).
 * @returns undefined if the dashboard is off
 * @throws ConfigError, which never contains the token
 */
export function dashboardOptionsOf (settings: Settings): DashboardOptions | undefined {
  const given = settings.at('dashboard', 'show')
  const show = given === undefined
    ? 'status'
    : oneOf(nameOfSetting(given), ['status', 'records', 'off'] as const)(String(given.value))
  if (show === 'off') return undefined
  const names = settings.at('dashboard', 'hosts')?.value ?? []
  const hosts = typeof names === 'string' ? names.split(',').map(it => it.trim()) : names
  const adminToken = tokenOf(settings)
  const options = { show, hosts, ...adminToken !== undefined && { adminToken } } as DashboardOptions
  checkAccess(options)
  assertHasPort(settings)
  return options
}

/** Only flags are refused: a file or a variable may be shared with nodes that have a port. */
function assertHasPort (settings: Settings): void {
  const flag = settings.all.find(it => isAt(it, 'dashboard') && it.source.startsWith('--'))
  if (flag === undefined || settings.at('metrics', 'port') !== undefined) return
  throw new ConfigError(`${flag.source}: the dashboard needs a port; give --metrics-port too`)
}

/** If both the token and a token file are set, the later source wins. */
function tokenOf (settings: Settings): unknown {
  const isFile = (it: GivenSetting): boolean => isAt(it, 'dashboard', 'adminTokenFile')
  const given = settings.all.findLast(it => isFile(it) || isAt(it, 'dashboard', 'adminToken'))
  if (given === undefined || !isFile(given)) return given?.value
  return readTokenFile(String(given.value), nameOfSetting(given))
}

/** @throws ConfigError that names the setting */
export function readTokenFile (path: string, setting: string): string {
  try {
    return readFileSync(path, 'utf8').trim()
  } catch (error) {
    // The value is left out: it may be the token itself, given in the wrong place.
    throw new ConfigError(
      `${setting}: the file cannot be read (${errorCodeOf(error)}); give the path of a ` +
        'file that has the token'
    )
  }
}

/* The configuration of `millpond node`, and what `--check` prints of it (SPEC N1). */

export interface NodeSetUp {
  readonly config: NodeConfig
  readonly limits: Limits
  /** How many nodes share `config` (cli/processes.ts). */
  readonly processes: number
  /** Includes the defaults, except those of limits. */
  readonly effective: readonly GivenSetting[]
}

const NODE_FLAGS = {
  data: 'dataDir',
  processes: 'processes',
  durability: 'durability',
  memoryMib: 'memoryBudgetBytes',
  weight: 'weight',
  expectNodes: 'expectNodes',
  repairPeerRate: 'repair.peerBytesPerSecond',
  repairZoneRate: 'repair.zoneBytesPerSecond',
  regions: 'regions.with',
  regionCaches: 'regions.caches',
  api: 'api'
}
const CACHE_FLAGS = { shards: 'shards', replicas: 'replicas', groups: 'groups', index: 'indexes' }

/** @throws ConfigError */
export function nodeSetUpOf (given: Settings, flags: GivenFlags): NodeSetUp {
  const { memoryMib } = flags
  const bytes = typeof memoryMib === 'number' ? Math.ceil(memoryMib * 2 ** 20) : undefined
  const ofNode = settingsOfFlags({ ...flags, memoryMib: bytes }, NODE_FLAGS)
  const ofTiming = settingsOfFlags(flags, { scrubPeriodMs: 'scrubPeriodMs' })
    .map(it => ({ ...it, path: ['timing', ...it.path] }))
  const settings = new Settings(
    overlaid(given.all, [...ofNode, ...ofTiming], settingsOfCache(given, flags))
  )
  const config = settings.pick(Object.keys(nodeConfig(limits).entries)) as NodeConfig
  if (config.dataDir === undefined) assertNeedsNoDisk(settings, flags)
  const checked = settings.checked(() => checkNodeConfig(config, settings.limits))
  settings.checked(() => assertDiallable(checked.nats))
  assertOnePlace(settings, flags)
  const others = settings.all.filter(it =>
    ['limits', 'metrics', 'dashboard', 'logLevel'].some(of => isAt(it, of))
  )
  const processes = read(settings, ['processes'], name => wholeNumber(name, 1, MAX_PROCESSES)) ?? 1
  // The shared label keeps the replicas of a placement group off processes of the same machine.
  const label = processes > 1 && config.host === undefined ? { host: hostname() } : {}
  const effective = settingsIn({ ...checked, ...label, processes }, BY_DEFAULT).map(it => ({
    ...it,
    source: settings.at(...it.path)?.source ?? BY_DEFAULT
  }))
  return {
    config: { ...config, ...label },
    limits: settings.limits,
    processes,
    effective: [...effective, ...others]
  }
}

/** A node runs `caches`, or else the single `cache`. Flags apply to one cache. */
function settingsOfCache (given: Settings, flags: GivenFlags): GivenSetting[] {
  const [ofFlags, names] = [settingsOfFlags(flags, CACHE_FLAGS), given.cacheNames]
  if (names.length > 0 && ofFlags.length === 0 && flags['cache'] === undefined) return []
  const { cache } = given
  if (names.length > 0 && !names.includes(cache)) {
    throw new ConfigError(
      `cache ${JSON.stringify(cache)} is not among the configured caches: ${names.join(', ')}`
    )
  }
  return [...settingsIn({}, BY_DEFAULT, ['caches', cache]),
    ...ofFlags.map(it => ({ ...it, path: ['caches', cache, ...it.path] }))]
}

/** @throws ConfigError unless the data is either on disk, or in memory on request */
function assertOnePlace (settings: Settings, flags: GivenFlags): void {
  const dataDir = settings.at('dataDir')
  if (dataDir !== undefined && flags['memory'] === true) {
    throw new ConfigError(`--memory and ${nameOfSetting(dataDir)} are both given: give one`)
  }
  // `--check` starts nothing, and may be run on a file that leaves the directory to each node.
  if (dataDir !== undefined || flags['memory'] === true || flags['check'] === true) return
  throw new ConfigError(
    'give --data <dir> to keep the data on disk, or --memory to lose it when the process ends'
  )
}

/** @throws ConfigError if a setting needs a data directory */
function assertNeedsNoDisk (settings: Settings, flags: GivenFlags): void {
  const [durability, budget] = [settings.at('durability'), settings.at('memoryBudgetBytes')]
  if (durability?.value === 'sync') {
    throw new ConfigError(
      `${nameOfSetting(durability)} "sync" needs a disk; give --data too`
    )
  }
  if (flags['salvage'] === true) {
    throw new ConfigError('--salvage needs a store on disk; give --data')
  }
  if (budget !== undefined) {
    throw new ConfigError(
      `${nameOfSetting(budget)} needs a disk to evict shards to; give --data too`
    )
  }
}
