/**
 * The workloads on registers, and the table of all writing workloads. Each is a loop on one host
 * that ends with the host's process, and the next process starts a new loop. Keys begin with the
 * cluster and the cache, so that a key is recognized if it turns up elsewhere.
 */
import type { Fields } from '../../engine/base/values.js'
import { MillpondError } from '../../engine/errors.js'
import type { Cache } from '../../node/cache/cache.js'
import type { WriteConcern } from '../../replication/deltas/write-concern.js'
import { isEverywhere, type HeldRecord } from './inspection.js'
import { describe, type Op } from './oracle-registers.js'
import { bounds, counters, documents, ended, events, expiring, indexed, ownCounter, reads,
  sequenced, sets } from './workload-fields.js'
import type { Writer } from './workload-writer.js'
import { START_MS } from './world-time.js'

/*
 * Permanent records, which are written once and never deleted. Once every replica has such a
 * record, a read must return it or fail, and never answer "not found". The callback of `update`
 * must see it too, or it would write the record again.
 */

const READS_PER_WRITE = 4
const KEYS_AT_ONCE = 12

export interface KeptPlan {
  readonly id: number
  readonly pauseMs: number
}

function kept (writer: Writer, plan: KeptPlan): Promise<void> {
  return writePermanent(writer, plan, 'every replica')
}

/**
 * Counts a record as permanent once two stores have it, even if another replica is away. This is
 * only for worlds without partitions between nodes, because the other side of a partition may
 * answer "not found".
 */
function stored (writer: Writer, plan: KeptPlan): Promise<void> {
  return writePermanent(writer, plan, 'two stores')
}

async function writePermanent (
  writer: Writer,
  { id, pauseMs }: KeptPlan,
  by: 'every replica' | 'two stores'
): Promise<void> {
  const { random, host, world, place, options: { cache, replicas } } = writer
  const concern = by === 'every replica' ? 'all' : { durable: Math.min(2, replicas) }
  for (let i = 0; writer.going; i++) {
    const key = `${host.cluster}.${cache}.k.${id}.${host.starts}.${i}`
    const done = writer.write({ key, fields: ['a'], order: 0, concern }).then(async op => {
      const isThere = ({ fields }: HeldRecord): boolean => fields !== undefined
      if (op?.outcome !== 'acked') return
      const isLacking = (): boolean =>
        by === 'every replica' && !isEverywhere(world.replicasOf(host.cluster, cache, key), isThere)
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
      if (world.mayHaveStartedEmpty?.(host.cluster, options.cache, op) === true) continue
      world.fail(
        'what every replica had is never "not found"',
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

/*
 * Hosts pass records on like a baton: each writes only after all replicas have confirmed the
 * previous write. So the last write must win, whatever the clocks show (SPEC T2). A record starts
 * with an event time in the future. It is abandoned at the first write that fails or that a replica
 * lacks, which can happen because a moving placement group has more replicas than must confirm.
 */

interface Baton {
  /** How many records of this baton were abandoned. */
  ended: number
  /** Writes so far. */
  order: number
  isTaken: boolean
  /** The host of the previous write. */
  by: string
}

export interface RelayPlan {
  readonly pauseMs: number
  readonly keys: number
}

const inPlay = new WeakMap<object, Map<string, Baton>>()

function batonAt ({ world: { model } }: Writer, place: string): Baton {
  let places = inPlay.get(model)
  if (places === undefined) inPlay.set(model, places = new Map<string, Baton>())
  let found = places.get(place)
  if (found === undefined) places.set(place, found = { ended: 0, order: 0, isTaken: false, by: '' })
  return found
}

async function relay (writer: Writer, { pauseMs, keys }: RelayPlan): Promise<void> {
  const { random, host, world, options: { cache, replicas } } = writer
  while (writer.going) {
    await writer.sleep(random.between(0, pauseMs))
    const name = `${host.cluster}.${cache}.w.${random.int(0, keys - 1)}`
    const baton = batonAt(writer, name)
    if (baton.isTaken || !writer.going) continue
    baton.isTaken = true
    const order = baton.order++
    const op = await writer.write({
      key: `${name}.${baton.ended}`,
      fields: order === 0 ? ['a', 'b'] : random.pick([null, ['a'], ['a', 'b']]),
      order,
      concern: 'all',
      ...order === 0
        ? { atMs: Math.round(START_MS + world.scheduler.nowMs + random.between(100, 5000)) }
        : {}
    })
    const copies = op === undefined ? [] : world.replicasOf(host.cluster, cache, op.key)
    const isSettled = op?.outcome === 'acked' && isEverywhere(copies, replica => shows(replica, op))
    // While the placement group moves, the write may lose to that of another process
    // (docs/guarantees.md).
    if (
      op?.outcome === 'acked' && !isSettled && copies.length > replicas && baton.by !== host.name
    ) op.outcome = 'unknown'
    baton.by = host.name
    if (!isSettled || random.chance(0.1)) {
      baton.ended++
      baton.order = 0
    }
    baton.isTaken = false
  }
}

function shows ({ fields }: HeldRecord, { fields: names, value }: Op): boolean {
  return names === null
    ? fields === undefined
    : names.every(name => fields?.[name] === value)
}

/** The order of an event: microseconds since START_MS, with four low bits for a sequence number. */
const orderAt = (atMs: number, sequence = 0): number =>
  Math.round((atMs - START_MS) * 1000) * 16 + sequence

export interface WritesPlan {
  readonly kind: keyof typeof WRITES
  readonly host: string
  /** Tells workloads of one kind on one host apart. */
  readonly id: number
  readonly cache: string
  readonly pauseMs: number
  readonly keys: number
  /** Default: those of the seed. */
  readonly concerns?: readonly WriteConcern[]
}

type Loop = (writer: Writer, plan: WritesPlan) => Promise<void>

/** Every key is written once, awaited or not. */
const inserts: Loop = async (writer, { id, pauseMs, cache }) => {
  for (let i = 0; writer.going; i++) {
    const padding = writer.random.chance(0.1) ? writer.random.int(10, 600) : 0
    const done = writer.write({
      key: `${writer.host.cluster}.${cache}.u.${id}.${writer.host.starts}.${i}`,
      fields: ['a', 'b'],
      order: 0,
      padding
    })
    if (writer.random.chance(0.3)) await done
    else void done
    await writer.sleep(writer.random.between(0, pauseMs * 2))
  }
}

/**
 * Each source sets its own field in shared records, with event times that arrive late and out of
 * order.
 */
const registers: Loop = async (writer, { id, pauseMs, keys, cache }) => {
  while (writer.going) {
    const key = `${writer.host.cluster}.${cache}.r.${writer.random.int(0, keys - 1)}`
    const lateMs = writer.random.chance(0.5) ? 0 : writer.random.between(0, 4000)
    const atMs = eventTime(writer, key, lateMs)
    const field = `price-${id}`
    const first = writer.write({ key, fields: [field], atMs, order: orderAt(atMs) })
    // Of two events with the same time, the one written later wins, whichever nodes take them. This
    // holds if one writer owns the field.
    if (writer.random.chance(0.2)) {
      void writer.write({ key, fields: [field], atMs, order: orderAt(atMs, 1) })
    }
    if (writer.random.chance(0.3)) await first
    await writer.sleep(writer.random.between(0, pauseMs * 2))
  }
}

/** All hosts write and delete a few records, with event times that are never equal. */
const revive: Loop = async (writer, { pauseMs, keys, cache }) => {
  while (writer.going) {
    const key = `${writer.host.cluster}.${cache}.d.${writer.random.int(0, keys - 1)}`
    const atMs = eventTime(
      writer,
      key,
      writer.random.chance(0.7) ? 0 : writer.random.between(0, 3000)
    )
    const fields = writer.random.chance(0.4) ? null : writer.random.pick([['x'], ['y'], ['x', 'y']])
    await writer.write({ key, fields, atMs, order: orderAt(atMs) })
    await writer.sleep(writer.random.between(0, pauseMs * 2))
  }
}

/**
 * Writes one record in bursts. Versions come from the writer's clock, so its program order decides.
 */
const hot: Loop = async (writer, { pauseMs, id, cache }) => {
  for (let i = 0; writer.going;) {
    const key = `${writer.host.cluster}.${cache}.h.${id}.${writer.host.starts}`
    for (let burst = writer.random.int(1, 20); burst > 0; burst--) {
      void writer.write({
        key,
        fields: writer.random.chance(0.05) ? null : [`f${writer.random.int(0, 2)}`],
        order: i++
      })
    }
    await writer.sleep(writer.random.between(pauseMs, pauseMs * 10))
  }
}

/**
 * Follows a put without an event time by an event of the present, which must win (SPEC T6). This is
 * only for worlds in which all clocks are right.
 */
const putThenEvent: Loop = async (writer, { id, pauseMs, cache }) => {
  for (let i = 0; writer.going; i++) {
    const key = `${writer.host.cluster}.${cache}.e.${id}.${writer.host.starts}.${i}`
    await writer.write({ key, fields: ['a'], order: 0 })
    const atMs = Math.floor(START_MS + writer.world.scheduler.nowMs)
    await writer.write({ key, fields: ['a'], order: 1, atMs })
    await writer.sleep(writer.random.between(0, pauseMs * 2))
  }
}

/** Many records at once, some of them large, over and over. */
const bulk: Loop = async (writer, { id, keys, cache }) => {
  for (let round = 0; writer.going; round++) {
    let batch: Array<Promise<unknown>> = []
    for (let i = 0; i < keys * 4 && writer.going; i++) {
      batch.push(
        writer.write({
          key: `${writer.host.cluster}.${cache}.b.${id}.${writer.host.starts}.${i}`,
          fields: ['a'],
          order: round,
          padding: writer.random.chance(0.2) ? writer.random.int(0, 3000) : 20
        })
      )
      if (batch.length >= 16) {
        await Promise.all(batch)
        batch = []
      }
    }
    await Promise.all(batch)
    await writer.sleep(writer.random.between(2000, 8000))
  }
}

/**
 * Several hosts each add one field to a record, once. If a consumer group receives only some of the
 * fields and never gets the record again, it has missed the others.
 */
const pieces: Loop = async (writer, { id, pauseMs, cache }) => {
  while (writer.going) {
    const key = `${writer.host.cluster}.${cache}.p.${
      Math.floor(writer.world.scheduler.nowMs / 400)
    }`
    const atMs = eventTime(writer, key, 0)
    const done = writer.write({ key, fields: [`side-${id}`], atMs, order: orderAt(atMs) })
    if (writer.random.chance(0.3)) await done
    await writer.sleep(400 + writer.random.between(0, pauseMs))
  }
}

/**
 * Writes one oversized record among others, and only that one may be rejected. This is only for
 * worlds in which every write can succeed.
 */
const oversize: Loop = async (writer, { id, pauseMs, cache }) => {
  for (let i = 0; writer.going; i++) {
    const ops = await Promise.all(
      Array.from({ length: 7 }, (_, n) =>
        writer.write({
          key: `${writer.host.cluster}.${cache}.o.${id}.${writer.host.starts}.${i}.${n}`,
          fields: ['a'],
          order: 0,
          oversize: n === 3
        }))
    )
    for (const [n, op] of ops.entries()) {
      const expected = n === 3 ? 'unchanged' : 'acked'
      if (op?.outcome !== expected && writer.going) {
        writer.world.fail(
          'an oversize write is refused, and nothing else',
          `${op?.key} is ${op?.outcome}: ${op?.error}`
        )
      }
    }
    await writer.sleep(writer.random.between(0, pauseMs * 2))
  }
}

/** The workloads on typed fields. */
const FIELD_WORKLOADS = {
  counters,
  ownCounter,
  sets,
  bounds,
  sequenced,
  expiring,
  indexed,
  ended,
  events,
  documents,
  reads
}

export const WRITES = {
  inserts,
  registers,
  revive,
  hot,
  putThenEvent,
  bulk,
  pieces,
  oversize,
  kept,
  stored,
  relay,
  ...FIELD_WORKLOADS
} satisfies Record<string, Loop>

/** Returns an event time `lateMs` ago by the true clock, which no other event of the key has. */
function eventTime (writer: Writer, key: string, lateMs: number): number {
  const taken = new Set(
    writer.world.model.of(writer.place, key).map(({ order }) => Math.floor(order / 16))
  )
  let atMs = Math.max(
    START_MS,
    Math.round((START_MS + writer.world.scheduler.nowMs - lateMs) * 1000) / 1000
  )
  while (taken.has(Math.floor(orderAt(atMs) / 16))) atMs = Math.round((atMs + 0.001) * 1000) / 1000
  return atMs
}
