/**
 * The way every workload writes: the model hears of a write before the cluster does, and of the
 * outcome when the writer does.
 */
import { MillpondError } from '../../engine/errors.js'
import { replicasNeeded, describeConcern,
  type WriteConcern } from '../../replication/deltas/write-concern.js'
import type { Op } from '../model.js'
import type { SimRandom } from '../random.js'
import type { WorkHost, WorkloadEnvironment } from '../world/surroundings.js'

export interface WriteRequest {
  readonly key: string
  readonly fields: readonly string[] | null
  readonly order: number
  /** Event time in milliseconds; default: the writer's clock. */
  readonly atMs?: number
  /** Bytes added to the value, at most as many as an entry may hold. */
  readonly padding?: number
  /** Whether the value has more bytes than an entry may hold. */
  readonly oversize?: boolean
  /** Default: one of those of the workload. */
  readonly concern?: WriteConcern
}

export interface WriterOptions {
  readonly cache: string
  readonly replicas: number
  readonly concerns: readonly WriteConcern[]
  readonly timeoutMs: number
}

export class Writer {
  constructor (
    readonly world: WorkloadEnvironment,
    readonly host: WorkHost,
    readonly random: SimRandom,
    readonly options: WriterOptions
  ) {}

  /** Whether the process is still up and the run still wants new work. */
  get going (): boolean {
    return !this.world.winding && this.host.cacheOf !== undefined
  }

  get place (): string {
    return `${this.host.cluster}/${this.options.cache}`
  }

  async sleep (forMs: number): Promise<void> {
    await this.host.process?.sleep(forMs)
  }

  /** Resolves when the write was acknowledged or failed. */
  async write (
    { key, fields, order, atMs, padding, oversize = false, concern: given }: WriteRequest
  ): Promise<Op | undefined> {
    const { world, host, random, options } = this
    const cache = host.cacheOf?.(options.cache)
    if (cache === undefined) return undefined
    const concern = given ?? random.pick(options.concerns)
    const { maxEntryBytes } = world.limits
    const op = world.model.submit({
      place: this.place,
      key,
      fields,
      order,
      concern,
      needed: replicasNeeded(concern, options.replicas),
      submittedMs: world.scheduler.nowMs
    }, oversize ? maxEntryBytes : Math.min(padding ?? 0, maxEntryBytes / 4))
    const writeOptions = {
      ack: concern,
      timeoutMs: options.timeoutMs,
      ...atMs === undefined ? {} : { at: atMs }
    }
    const record = Object.fromEntries((fields ?? []).map(field => [field, op.value]))
    try {
      await (fields === null
        ? cache.delete(key, writeOptions)
        : op.id % 4 === 0 // twice, so that puts coalesce
        ? cache.putMany([[key, record], [key, record]], writeOptions)
        : cache.put(key, record, writeOptions))
      op.outcome = 'acked'
      op.ackedMs = world.scheduler.nowMs
      world.acknowledged(op.id)
    } catch (error) {
      if (!(error instanceof MillpondError)) {
        op.outcome = 'unknown'
        world.fail(
          'errors are typed',
          `writing ${key} on ${host.name}: ${
            error instanceof Error ? error.stack ?? error.message : String(error)
          }`
        )
      } else {
        op.outcome = error.changed === 'no' ? 'unchanged' : 'unknown'
        op.error = `${error.code} ${error.message}`
        world.coverage.hit(`write ${error.code}`)
        world.callFailed?.(`${key} write ${op.id} (ack ${describeConcern(concern)})`, error)
      }
    }
    return op
  }
}
