/** Operations on typed fields are recorded in the same way, in the model for those fields. */
import { MillpondError } from '../../../engine/errors.js'
import type { Cache } from '../../../node/cache/cache.js'
import { replicasNeeded, describeConcern,
  type WriteConcern } from '../../../replication/deltas/write-concern.js'
import { replicasOf, type HeldRecord } from '../../checkers/replicas.js'
import { keyOf, type Bodies, type FieldKey, type FieldOp } from '../../judges/field-op.js'
import type { Writer } from '../writer.js'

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
    } else op.outcome = error.changed === 'no' ? 'unchanged' : 'unknown'
  }
  op.endedMs = world.scheduler.nowMs
  return op
}

/** Whether an error is a MillpondError. Any other error fails the run. */
export function isExpectedError (writer: Writer, error: unknown, doing: string): error is MillpondError {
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
