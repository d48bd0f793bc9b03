/**
 * Opens the store of a cache: SQLite, memory, or a user-supplied one.
 *
 * The settings of a new store are written only after its node has joined. Otherwise a start that
 * the cluster rejects would leave them behind, and they would contradict the corrected settings at
 * the next start.
 */
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { messageOf } from '../../engine/base/thrown.js'
import { isToken } from '../../engine/checks/arguments.js'
import { ConfigConflictError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Ports } from '../../engine/ports.js'
import { runInSlices, timeSlicerOf } from '../../engine/time-slices.js'
import type { OwnStore } from '../../replication/groups/roster-state.js'
import type { CacheShape } from '../../replication/membership/cache-config.js'
import { MIGRATED, SPLITS, type MigratedStore, type Store } from '../../storage/store.js'
import { openMemoryStore } from '../../storage/stores/memory-store.js'
import { isSchema1Error, settingIn } from '../../storage/stores/sqlite-file.js'
import { migrateSchema1, removeMigrationCopy } from '../../storage/stores/sqlite-migration.js'
import { openSqliteStore } from '../../storage/stores/sqlite-store.js'
import type { ThreadedStoreOptions } from '../../storage/stores/thread-messages.js'
import { sharedStoreThread, ThreadedStore,
  type StoreThread } from '../../storage/stores/threaded-store.js'
import type { CheckedNodeConfig } from '../config.js'
import { undoAll } from '../context.js'
import { warn } from '../events.js'
import { openGuardedStore } from '../guards/store.js'
import { systemPorts } from '../system.js'
import type { Environment } from '../wiring.js'

interface OpenFileOptions extends ThreadedStoreOptions {
  /** Used only by a ThreadedStore. A store on the event loop never calls it. */
  readonly onSlow?: () => void
}

/**
 * Opens the SQLite file of a cache, on the store thread if possible (SPEC S8).
 * @throws StoreError as openSqliteStore does
 */
export async function openFile (
  { onSlow, ...options }: OpenFileOptions,
  ports: Ports,
  startThread: () => Promise<StoreThread> = sharedStoreThread
): Promise<Store> {
  const onEventLoop = (): Store =>
    openSqliteStore({ ...options, pace: work => timeSlicerOf(ports).runWithPriority(work) })
  // User-supplied time may be virtual, and would keep advancing while a thread works.
  if (ports !== systemPorts) return onEventLoop()
  let thread: StoreThread
  try {
    thread = await startThread()
  } catch (error) {
    warn(
      `no worker thread can be started for the store ${options.path} ` +
        `(${messageOf((error as Error).cause ?? error)}). It runs on the event loop instead, ` +
        'which a slow disk will block'
    )
    return onEventLoop()
  }
  const store = new ThreadedStore(thread, options, onSlow)
  await thread.result(store.opening)
  return store
}

const UNSPLIT = ' (this setting keeps its value from before any split)'

const EXTENSION = '.sqlite'

/** The name of the setting with the generation of a cache from the catalog. */
export const GENERATION = 'generation'

/** Undefined for a node without a data directory. */
export function storePathOf (
  { dataDir }: Pick<CheckedNodeConfig, 'dataDir'>,
  cache: string
): string | undefined {
  return dataDir === undefined ? undefined : join(dataDir, `${cache}${EXTENSION}`)
}

/** Reads a setting from the file of a cache that is not open. @throws StoreError */
export function offlineSetting (
  config: Pick<CheckedNodeConfig, 'dataDir'>,
  cache: string,
  name: string
): string | undefined {
  const path = storePathOf(config, cache)
  return path !== undefined && existsSync(path) ? settingIn(path, name) : undefined
}

/**
 * The caches that have a file in the data directory but are not configured, each with the id of its
 * store. The list is empty for a node without a data directory. A file without an id was never
 * written to, and is skipped.
 * @returns undefined if the list cannot be determined: another process has one of the files open,
 *   one is a symbolic link, or there are more than fit into a heartbeat
 */
export function offlineCaches (
  { dataDir, caches }: Pick<CheckedNodeConfig, 'dataDir' | 'caches'>,
  { maxShelvedCaches }: Limits
): Array<[cache: string, store: string]> | undefined {
  if (dataDir === undefined) return []
  try {
    const offline = readdirSync(dataDir).filter(file => file.endsWith(EXTENSION))
      .map(file => file.slice(0, -EXTENSION.length))
      .filter(name => isToken(name) && !Object.hasOwn(caches, name))
      .flatMap((name): Array<[string, string]> => {
        const id = offlineSetting({ dataDir }, name, 'store')
        return id === undefined ? [] : [[name, id]]
      })
    return offline.length > maxShelvedCaches ? undefined : offline
  } catch {
    return undefined // also if the directory cannot be listed
  }
}

function drawStoreId (random: Ports['random']): string {
  return [random.uint32(), random.uint32()]
    .map(word => word.toString(16).padStart(8, '0')).join('')
}

/** An open store that was checked against the settings of its cache. */
export interface OpenedStore {
  readonly store: Store
  /** The path of its file. Undefined for a store in memory or a user-supplied one. */
  readonly path: string | undefined
  /** Lets other nodes recognize the store after a restart. */
  readonly identity: OwnStore
  readonly migrated: MigratedStore | undefined
  /** The name of the node that last had this file. */
  readonly lastNode: string | undefined
  /** Writes when and by which node it was opened, and the settings it lacks. @throws StoreError */
  readonly writeSettings: (node: string) => void
}

export interface OpenStoreHooks {
  /** Opens a user-supplied store. */
  readonly openOwn: ((cache: string) => Store) | undefined
  /** Rejects to leave a store of an earlier release as it is. */
  readonly beforeMigration: () => Promise<void>
}

/**
 * Opens a cache's store, and checks that it belongs to this cluster and matches the cache config.
 * @throws StoreError; ConfigConflictError naming what differs; TypeError if `openOwn` returns no
 *   store
 */
export async function openStore (
  config: CheckedNodeConfig,
  cache: string,
  shape: CacheShape & { readonly generation?: number | undefined },
  { limits, ports, onEvent }: Environment,
  { openOwn: open, beforeMigration }: OpenStoreHooks
): Promise<OpenedStore> {
  const path = storePathOf(config, cache)
  const facts = {
    // This is written first, because a drop deletes no store without it.
    ...shape.generation !== undefined && { [GENERATION]: String(shape.generation) },
    cluster: config.cluster,
    cache,
    shards: String(shape.shards),
    groups: String(shape.groups)
  }
  const onSlow = (): void => onEvent({ type: 'store-slow', cache })
  const store = open !== undefined
    ? openGuardedStore(open, cache)
    : path === undefined
    ? openMemoryStore()
    : await openOrMigrate(
      { path, durability: config.durability, shards: shape.shards, limits, onSlow },
      facts,
      ports,
      beforeMigration
    )
  const missing: Array<[name: string, value: string]> = []
  let id: string | undefined
  let lastNode: string | undefined
  let migrated: MigratedStore | undefined
  let openedMs = Math.floor(ports.clock.wallMs())
  try {
    id = store.getMeta('store')
    if (id === undefined) missing.push(['store', id = drawStoreId(ports.random)])
    if (path !== undefined) lastNode = store.getMeta('node')
    openedMs = Math.max(openedMs, Number(store.getMeta('opened') ?? 0) + 1)
    migrated = JSON.parse(store.getMeta(MIGRATED) ?? 'null') as MigratedStore | null ?? undefined
    missing.unshift(...missingFacts(facts, name => store.getMeta(name), path))
  } catch (error) {
    await undoAll([() => store.close()], ports.timers)
    throw error
  }
  return {
    store,
    path,
    identity: { id, durable: path !== undefined || open !== undefined, openedMs },
    migrated,
    lastNode,
    writeSettings: node => {
      for (const [name, value] of missing) store.setMeta(name, value)
      try {
        if (path !== undefined && node !== lastNode) store.setMeta('node', node)
        store.setMeta('opened', String(openedMs))
      } catch {
        // A full disk must not prevent a start. These values matter only if the clock is set back
        // or the name is omitted at the next start. The next commit reports the failure
        // (store-commit-failed).
      }
    }
  }
}

/** The settings that tie a store to its cluster and cache. */
type StoreFacts = Readonly<Record<'cluster' | 'cache' | 'shards' | 'groups', string>>

/** The facts that the store does not have yet. @throws ConfigConflictError if it has other ones */
function missingFacts (
  facts: StoreFacts,
  settingOf: (name: string) => string | undefined,
  path: string | undefined
): Array<[name: string, value: string]> {
  return Object.entries(facts).filter(([name, wanted]) => {
    const stored = settingOf(name)
    if (stored === undefined || stored === wanted) return stored === undefined
    const [place, other] = path === undefined
      ? ['', 'another store']
      : [` (${path})`, 'give the node another data directory']
    throw new ConfigConflictError(
      `${name} ${wanted} contradicts the data in the store of cache ${facts.cache}${place}, ` +
        `which was written with ${name} ${stored}. Use ${stored}, or ` +
        `${other}${name === 'shards' && settingOf(SPLITS) !== undefined ? UNSPLIT : ''}`
    )
  })
}

/**
 * Migrates a file of schema 1 first, unless it contradicts the facts: a start with wrong settings
 * leaves it to the old release. The migration needs the engine, which the store thread does not
 * load, so it runs here in time slices.
 */
async function openOrMigrate (
  { onSlow, ...options }: OpenFileOptions & { readonly onSlow: () => void },
  facts: StoreFacts,
  ports: Ports,
  beforeMigration: () => Promise<void>
): Promise<Store> {
  const { path, limits } = options
  const open = (): Promise<Store> => openFile({ ...options, onSlow }, ports)
  const store = await open().catch(async (error: unknown) => {
    if (!isSchema1Error(error)) throw error
    await beforeMigration()
    const onStart = (settings: ReadonlyMap<string, string>): void => {
      missingFacts(facts, name => settings.get(name), path)
      warn(
        `migrating the store ${path} from schema version 1; the old release cannot read it ` +
          'afterwards'
      )
    }
    const now = Math.floor(ports.clock.wallMs() * VERSION_UNITS_PER_MS)
    await runInSlices(migrateSchema1({ options, now, onStart }), { ports, limits })
    return await open()
  })
  removeMigrationCopy(path) // a kill may have come between the swap and its removal
  return store
}
