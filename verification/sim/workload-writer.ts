/**
 * How every workload writes. A write is recorded in the model before it is sent to the cluster, and
 * its outcome is recorded when the writer learns it.
 */
import { MillpondError } from '../../engine/errors.js'
import type { Cache } from '../../node/cache/cache.js'
import { describeConcern, replicasNeeded,
  type WriteConcern } from '../../replication/deltas/write-concern.js'
import { replicasOf, type HeldRecord } from './inspection.js'
import { keyOf, type Bodies, type FieldKey, type FieldOp } from './oracle-fields.js'
import type { Op } from './oracle-registers.js'
import type { SimRandom } from './random.js'
import type { WorkHost, WorkloadEnvironment } from './world-interfaces.js'
import { outcomeOfFailure } from './oracle-rules.js'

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
        op.outcome = outcomeOfFailure(error)
        op.error = `${error.code} ${error.message}`
        world.coverage.hit(`write ${error.code}`)
        world.callFailed?.(`${key} write ${op.id} (ack ${describeConcern(concern)})`, error)
      }
    }
    return op
  }
}

/* Operations on typed fields are recorded in the same way, in the model for those fields. */

/** The part of a workload's plan that these loops need. */
export interface LoopPlan {
  readonly id: number
  readonly pauseMs: number
  readonly keys: number
}
export interface CallOptions {
  readonly ack: WriteConcern
  readonly timeoutMs: number
}

export function fieldKey (writer: Writer, kind: FieldKey, name: string): string {
  return keyOf(writer.host.cluster, writer.options.cache, kind, name)
}

/** Resolves when the operation was acknowledged or failed. */
export async function operate<K extends FieldKey> (
  writer: Writer,
  key: string,
  body: Bodies[K],
  call: (cache: Cache, options: CallOptions) => Promise<unknown>,
  concerns: readonly WriteConcern[] = writer.options.concerns
): Promise<FieldOp<K> | undefined> {
  const { world, host, random, options: { cache: name, replicas, timeoutMs } } = writer
  const cache = host.cacheOf?.(name)
  if (cache === undefined) return undefined
  const concern = random.pick(concerns)
  const op = world.model.fields.submit<K>({
    place: writer.place,
    key,
    body,
    concern,
    needed: replicasNeeded(concern, replicas),
    submittedMs: world.scheduler.nowMs
  })
  try {
    await call(cache, { ack: concern, timeoutMs })
    op.outcome = 'acked'
    op.ackedMs = world.scheduler.nowMs
    world.operated?.(op.ackedMs - op.submittedMs)
  } catch (error) {
    op.outcome = 'unknown'
    if (!isExpectedError(writer, error, `operating on ${key}`)) return op
    op.error = `${error.code} ${error.message}`
    world.coverage.hit(`operation ${error.code}`)
    world.callFailed?.(`${key} operation ${op.id} (ack ${describeConcern(concern)})`, error)
    // The operation took effect, but on fewer replicas than requested.
    if (error.changed === 'yes') {
      op.outcome = 'acked'
      op.needed = 1
      op.concern = 'buffered'
      op.ackedMs = world.scheduler.nowMs
    } else op.outcome = outcomeOfFailure(error)
  }
  op.endedMs = world.scheduler.nowMs
  return op
}

/** Whether an error is a MillpondError. Any other error fails the run. */
export function isExpectedError (
  writer: Writer,
  error: unknown,
  doing: string
): error is MillpondError {
  if (error instanceof MillpondError) return true
  writer.world.fail(
    'errors are typed',
    `${doing} on ${writer.host.name}: ${
      error instanceof Error ? error.stack ?? error.message : String(error)
    }`
  )
  return false
}

/** The record on the writer's own node, if that node has an in-sync replica. */
export function ownReplica (writer: Writer, key: string): HeldRecord | undefined {
  const [own] = replicasOf([writer.host], writer.options.cache, key)
  return own?.answers === true ? own : undefined
}
