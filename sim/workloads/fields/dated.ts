/**
 * Registers with event times from the true clock. Some expire, and others are queried by their
 * indexed fields (`INDEXES`). Two events of one key have the same time only if one process writes
 * them in sequence, and then the later one wins.
 */
import type { Fields } from '../../../engine/base/values.js'
import type { IndexDeclaration } from '../../../engine/query/query.js'
import type { TimedWrite, FieldOp } from '../../judges/field-op.js'
import { START_MS } from '../../world/process.js'
import type { Writer } from '../writer.js'
import { fieldKey, operate, type LoopPlan } from './operate.js'

const UNITS_PER_MS = 1000
/** A TTL that outlasts the run, with a margin for wrong clocks. */
const LATE_TTL_MS = 3_600_000
export const SOON_TTL_MS = 4000

export const INDEXES: IndexDeclaration = { country: 'equality', price: 'range' }
export const COUNTRIES = ['France', 'Spain', 'Italy', 'Chile']

/**
 * Each record gets a time to live, or none, and one more write before or after it has expired.
 */
export async function expiring (writer: Writer, { id, pauseMs }: LoopPlan): Promise<void> {
  const { random, host } = writer
  for (let i = 0; writer.going; i++) {
    const key = fieldKey(writer, 'dated', `x.${id}.${host.life}.${i}`)
    void writeAndRevisit(writer, key)
    await writer.sleep(random.between(0, pauseMs * 3))
  }
}

async function writeAndRevisit (writer: Writer, key: string): Promise<void> {
  const { random } = writer
  const value = (): string => String(writer.world.model.fields.ops.length)
  const first = await writeTimed(writer, key, { sets: { a: value(), b: value() } }, ttlOf(writer))
  if (!random.chance(0.5)) return
  await writer.sleep(random.between(0, 1500))
  if (!writer.going) return
  const next = random.pick<Partial<TimedWrite>>([{ sets: { a: value() } }, {
    sets: { c: value() },
    clears: true
  }, { unsets: ['a'] }, { clears: true }])
  await writeTimed(
    writer,
    key,
    next,
    next.sets === undefined ? undefined : random.chance(0.5) ? ttlOf(writer) : undefined,
    false,
    first === undefined || writer.world.clocksAreRight !== true || random.chance(0.7)
      ? undefined
      : rightAfter(first.body)
  )
}

function ttlOf ({ random }: Writer): number {
  return random.chance(0.7) ? random.between(300, SOON_TTL_MS) : LATE_TTL_MS
}

/**
 * Many writers replace, update and delete these records, and move them between the values of an
 * index.
 */
export async function indexed (writer: Writer, { pauseMs, keys }: LoopPlan): Promise<void> {
  const { random } = writer
  while (writer.going) {
    const key = fieldKey(writer, 'dated', `i.${random.int(0, keys * 4 - 1)}`)
    const assigned = {
      country: random.pick(COUNTRIES),
      price: random.int(0, 50),
      note: String(writer.world.model.fields.ops.length)
    }
    const done = random.chance(0.15)
      ? writeTimed(writer, key, { clears: true })
      : writeTimed(writer, key, { sets: assigned, clears: random.chance(0.1) }, undefined, random.chance(0.2))
    if (random.chance(0.3)) await done
    await writer.sleep(random.between(0, pauseMs * 2))
  }
}

async function writeTimed (
  writer: Writer,
  key: string,
  { sets: assigned = {}, unsets = [], clears = false }: Partial<TimedWrite>,
  ttlMs?: number,
  readsFirst = false,
  at = eventTime(writer, key)
): Promise<FieldOp<'dated'> | undefined> {
  const body: TimedWrite = {
    order: at.order,
    sets: assigned,
    unsets,
    clears,
    ...ttlMs === undefined
      ? {}
      : { ends: ttlMs > SOON_TTL_MS ? 'late' : 'soon', expiresMs: at.ms + ttlMs }
  }
  return await operate<'dated'>(writer, key, body, (cache, ack) => {
    const options = { ...ack, at: at.ms, ...ttlMs === undefined ? {} : { ttlMs } }
    if (unsets.length > 0) return cache.unset(key, unsets, options)
    if (Object.keys(assigned).length === 0) return cache.delete(key, options)
    if (clears) return cache.replace(key, assigned, options)
    if (!readsFirst) return cache.put(key, assigned, options)
    return cache.update(key, before => {
      assertRead(writer, key, before)
      return assigned
    }, options)
  })
}

/** Fails the run if a value that was read was never written. */
export function assertRead (writer: Writer, key: string, fields: Fields | undefined): void {
  const problem = fields === undefined
    ? null
    : writer.world.model.judge(writer.place, key, fields, false)
  if (problem !== null) {
    writer.world.fail('what is read was written there', `${writer.host.name} read that ${problem}`)
  }
}

interface EventTime {
  readonly ms: number
  /** Microseconds, and a half for the second event of one time. */
  readonly order: number
}

function rightAfter ({ order }: TimedWrite): EventTime {
  return { ms: START_MS + order / UNITS_PER_MS, order: order + 0.5 }
}

/** Returns an event time that no other event of the key has. */
function eventTime (writer: Writer, key: string): EventTime {
  const { world: { model, scheduler }, place } = writer
  const taken = new Set(model.fields.of<'dated'>(place, key).map(({ body }) => body.order))
  let order = Math.round(scheduler.nowMs * UNITS_PER_MS)
  while (taken.has(order)) order++
  return { ms: START_MS + order / UNITS_PER_MS, order }
}
