/** The configuration of `millpond node`, and what `--check` prints of it (SPEC N1). */
import { ConfigError } from '../../engine/errors.js'
import { limits, type Limits } from '../../engine/limits.js'
import { checkNodeConfig, nodeConfig, type NodeConfig } from '../../node/config.js'
import { assertDiallable } from '../../replication/transport/nats/nats-transport.js'
import { BY_DEFAULT, isAt, nameOfSetting, overlaid, settingsIn,
  type GivenSetting } from './layers.js'
import { Settings, settingsOfFlags, type GivenFlags } from './sources.js'

export interface NodeSetUp {
  readonly config: NodeConfig
  readonly limits: Limits
  /** Includes the defaults, except those of limits. */
  readonly effective: readonly GivenSetting[]
}

const NODE_FLAGS = {
  data: 'dataDir',
  durability: 'durability',
  memoryMib: 'memoryBudgetBytes',
  weight: 'weight',
  expectNodes: 'expectNodes',
  repairPeerRate: 'repair.peerBytesPerSecond',
  repairZoneRate: 'repair.zoneBytesPerSecond',
  regions: 'regions.with',
  regionCaches: 'regions.caches'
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
  const effective = settingsIn(checked, BY_DEFAULT).map(it => ({
    ...it,
    source: settings.at(...it.path)?.source ?? BY_DEFAULT
  }))
  return { config, limits: settings.limits, effective: [...effective, ...others] }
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
