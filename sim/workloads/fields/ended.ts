/**
 * Counters and sets in records that were deleted once, so that their field states belong to a later
 * epoch than the first. If a replica that lacks the delete takes an operation, that operation is
 * void on all other replicas.
 */
import type { WriteConcern } from '../../../replication/deltas/write-concern.js'
import type { AfterDeleteOp, FieldOp } from '../../judges/field-op.js'
import { isEverywhere } from '../../checkers/replicas.js'
import type { Writer } from '../writer.js'
import { fieldKey, operate, type CallOptions, type LoopPlan } from './operate.js'
import type { Cache } from '../../../node/cache/cache.js'

/** Every replica must know of the delete, and of an element that is removed again. */
const ALL: readonly WriteConcern[] = ['all']

/**
 * Each incarnation of a writer creates records and deletes them. All writers then operate on those.
 */
export async function ended (writer: Writer, { id, pauseMs, keys }: LoopPlan): Promise<void> {
  const { random, host, world: { model }, place } = writer
  for (let i = 0; i < keys && writer.going; i++) {
    const key = fieldKey(writer, 'ended', `${id}.${host.life}.${i}`)
    const begun = await increment(writer, key, 5)
    if (begun?.outcome === 'acked') await deleteEverywhere(writer, key)
  }
  while (writer.going) {
    const keysThere = model.fields.ended(place)
    if (keysThere.length > 0) {
      const key = random.pick(keysThere)
      const done = random.chance(0.5)
        ? increment(writer, key, random.int(1, 9))
        : addAndRemove(writer, key)
      if (random.chance(0.3)) await done
    }
    await writer.sleep(random.between(0, pauseMs * 2))
  }
}

async function deleteEverywhere (writer: Writer, key: string): Promise<void> {
  const { host, world, place, options: { cache: name } } = writer
  const op = await operateAfterDelete(
    writer,
    key,
    { ends: true },
    (cache, options) => cache.delete(key, options),
    ALL
  )
  if (
    op?.outcome !== 'acked' ||
    !isEverywhere(world.replicasOf(host.cluster, name, key), ({ isDeleted }) => isDeleted)
  ) return
  await writer.sleep(world.lagMs)
  world.model.fields.end(place, key)
}

function increment (writer: Writer, key: string, by: number): ReturnType<typeof operateAfterDelete> {
  return operateAfterDelete(writer, key, { by }, (cache, options) => cache.increment(key, 'n', by, options))
}

/** Adds an element on every replica, and usually removes it later through any replica. */
async function addAndRemove (writer: Writer, key: string): Promise<void> {
  const { random, host, world, options: { cache: name } } = writer
  const element = `${host.name}.${world.model.fields.ops.length}`
  const added = await operateAfterDelete(
    writer,
    key,
    { adds: element },
    (cache, options) => cache.addToSet(key, 'tags', [element], options),
    ALL
  )
  const isHeld = added?.outcome === 'acked' &&
    isEverywhere(
      world.replicasOf(host.cluster, name, key),
      ({ fields }) => isIn(fields?.['tags'], element)
    )
  if (!isHeld || !random.chance(0.7)) return
  await writer.sleep(random.between(world.lagMs, 2000))
  if (!writer.going) return
  await operateAfterDelete(
    writer,
    key,
    { removes: element },
    (cache, options) => cache.removeFromSet(key, 'tags', [element], options)
  )
}

function isIn (tags: unknown, element: string): boolean {
  return Array.isArray(tags) && tags.includes(element)
}

async function operateAfterDelete (
  writer: Writer,
  key: string,
  body: AfterDeleteOp,
  call: (cache: Cache, options: CallOptions) => Promise<unknown>,
  concerns?: readonly WriteConcern[]
): Promise<FieldOp<'ended'> | undefined> {
  return await operate<'ended'>(writer, key, body, call, concerns)
}
