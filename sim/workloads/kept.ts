/**
 * Permanent records, which are written once and never deleted. Once every replica has such a
 * record, a read must return it or fail, and never answer "not found". The callback of `update`
 * must see it too, or it would write the record again.
 */
import { MillpondError } from '../../engine/errors.js'
import type { Fields } from '../../engine/base/values.js'
import type { Cache } from '../../node/cache/cache.js'
import { describe, type Op } from '../model.js'
import { isEverywhere, type HeldRecord } from '../checkers/replicas.js'
import type { Writer } from './writer.js'

const READS_PER_WRITE = 4
const KEYS_AT_ONCE = 12

export interface KeptPlan {
  readonly id: number
  readonly pauseMs: number
}

export function kept (writer: Writer, plan: KeptPlan): Promise<void> {
  return writePermanent(writer, plan, 'every holder')
}

/**
 * Counts a record as permanent once two stores have it, even if another replica is away. This is
 * only for worlds without partitions between nodes, because the other side of a partition may
 * answer "not found".
 */
export function stored (writer: Writer, plan: KeptPlan): Promise<void> {
  return writePermanent(writer, plan, 'two stores')
}

async function writePermanent (
  writer: Writer,
  { id, pauseMs }: KeptPlan,
  by: 'every holder' | 'two stores'
): Promise<void> {
  const { random, host, world, place, options: { cache, replicas } } = writer
  const concern = by === 'every holder' ? 'all' : { durable: Math.min(2, replicas) }
  for (let i = 0; writer.going; i++) {
    const key = `${host.cluster}.${cache}.k.${id}.${host.life}.${i}`
    const done = writer.write({ key, fields: ['a'], order: 0, concern }).then(async op => {
      const isThere = ({ fields }: HeldRecord): boolean => fields !== undefined
      if (op?.outcome !== 'acked') return
      const isLacking = (): boolean =>
        by === 'every holder' && !isEverywhere(world.replicasOf(host.cluster, cache, key), isThere)
      if (isLacking()) return
      const wasCut = world.hasCuts === true
      await writer.sleep(world.lagMs)
      // That lag only holds for a replica that is connected to the one that took the write (SPEC
      // R27). A replica that was fetching may be cut off from it.
      if (wasCut && isLacking()) return
      world.model.keep(op)
    })
    if (random.chance(0.3)) await done
    for (let left = READS_PER_WRITE; left > 0 && writer.going; left--) {
      await writer.sleep(random.between(0, pauseMs))
      void readPermanent(writer, world.model.kept(place))
    }
  }
}

type Found = ReadonlyArray<readonly [op: Op, isThere: boolean]>

const READ_METHODS: ReadonlyArray<(cache: Cache, ops: readonly Op[]) => Promise<Found>> = [
  async (cache, [op]) => op === undefined ? [] : [[op, await cache.get(op.key) !== undefined]],
  async (cache, [op]) => op === undefined ? [] : [[op, await cache.has(op.key)]],
  async (cache, ops) => {
    const records = await cache.getMany(ops.map(({ key }) => key))
    return ops.map((op, i) => [op, records[i] !== undefined])
  },
  async (cache, [op]) => {
    if (op === undefined) return []
    let seen: Fields | undefined
    await cache.update(op.key, fields => {
      seen = fields
      return undefined
    })
    return [[op, seen !== undefined]]
  }
]

async function readPermanent (writer: Writer, all: readonly Op[]): Promise<void> {
  const { world, host, random, options } = writer
  const cache = host.cacheOf?.(options.cache)
  if (cache === undefined || all.length === 0) return
  const ops = Array.from({ length: KEYS_AT_ONCE }, () => random.pick(all))
  const askedMs = world.scheduler.nowMs
  const read = random.pick(READ_METHODS)
  try {
    for (const [op, isThere] of await read(cache, ops)) {
      if (isThere || !world.model.isGuaranteed(op)) continue
      if (world.isBegunAnew?.(host.cluster, options.cache, op) === true) continue
      world.fail(
        'what every holder had is never "not found"',
        `${host.name} asked at ${askedMs.toFixed(1)} for ${op.key}, and it was not found: ${
          describe(op)
        }`
      )
    }
    world.coverage.hit('read kept')
  } catch (error) {
    if (!(error instanceof MillpondError)) throw error
    world.coverage.hit(`read kept ${error.code}`)
  }
}
