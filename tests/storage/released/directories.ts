/** Unpacks the committed data directories, and starts nodes on them in virtual time. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import type { ExecutionContext } from 'ava'
import type { Cache, ConsumeOptions, MillpondNode, NodeConfig } from '../../../index.js'
import { checkout } from '../../support/checkout.js'
import { Cluster, type ClusterOptions } from '../../support/cluster.js'
import { temporaryFolder } from '../stores/temporary-folder.js'
import { HOUR_MS, WRITTEN_MS, type Records } from './expected.js'

export const RELEASED = join(checkout, 'tests/storage/released')

export const CONFIG = { cluster: 'released', caches: { offers: { shards: 4, replicas: 1 } } }

/** What the consumers of the release were given. Schema 1 has only `dueToHalfway`. */
export interface ConsumerNotes {
  /** The keys that the release itself would give next to the group `halfway`. */
  readonly dueToHalfway: readonly string[]
  readonly cursor: string
  readonly shardCursors: readonly string[]
  readonly cursorOfValues: string
}

export function consumerNotes (schema: string): ConsumerNotes {
  return JSON.parse(readFileSync(join(RELEASED, schema, 'consumers.json'), 'utf8')) as ConsumerNotes
}

/** @param name such as `schema-1/stopped` @returns a data directory that the test may change */
export function unpack (t: ExecutionContext, name: string): string {
  const dataDir = temporaryFolder(t)
  for (const file of readdirSync(join(RELEASED, name))) {
    const bytes = gunzipSync(readFileSync(join(RELEASED, name, file)))
    writeFileSync(join(dataDir, basename(file, '.gz')), bytes)
  }
  return dataDir
}

/** Its clocks begin shortly after the directories were written, whatever the date is. */
export class ReleasedCluster extends Cluster {
  /** How long after WRITTEN_MS the clock of a node is when the test begins. */
  ageMs = HOUR_MS
  readonly #t: ExecutionContext

  constructor (t: ExecutionContext, options: ClusterOptions = {}) {
    super(t, { ...options, inMemory: true }) // without simulated disks, a node uses its dataDir
    this.#t = t
  }

  /** Starts a node, and does not wait until it is ready. */
  async begin (dataDir: string, config: Partial<NodeConfig> = {}): Promise<MillpondNode> {
    const { name = 'a' } = config
    this.time.setWrong(name, WRITTEN_MS + this.ageMs - (this.time.wallMs() - this.time.nowMs))
    const node = await this.startNode(name, { ...CONFIG, dataDir, ...config })
    this.#t.teardown(() => this.close(name)) // before its directory is removed
    return node
  }

  async open (dataDir: string, config: Partial<NodeConfig> = {}): Promise<Cache> {
    const node = await this.begin(dataDir, config)
    await this.time.wait(node.whenReady(), `${node.name} to be ready`)
    return node.cache('offers')
  }

  async records (cache: Cache, node?: string): Promise<Records> {
    return Object.fromEntries(await this.scan(cache, node))
  }

  /** Reads to the end without a commit. In `changes`, null stands for a delete. */
  async consume (cache: Cache, options: ConsumeOptions) {
    const changes: Record<string, unknown> = {}
    const resets: number[] = []
    const read = async (): Promise<void> => {
      for await (const batch of cache.consume({ ...options, stopWhenIdleMs: 500 })) {
        for (const { key, fields, deleted } of batch.changes) changes[key] = deleted ? null : fields
        resets.push(...batch.resets)
      }
    }
    await this.time.wait(read(), `group ${options.group}`)
    return { changes, resets }
  }
}
