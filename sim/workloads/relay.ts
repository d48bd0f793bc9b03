/**
 * Hosts pass records on like a baton: each writes only after all replicas have confirmed the
 * previous write. So the last write must win, whatever the clocks show (SPEC T2). A record starts
 * with an event time in the future. It is abandoned at the first write that fails or that a replica
 * lacks, which can happen because a moving placement group has more replicas than must confirm.
 */
import { isEverywhere, type HeldRecord } from '../checkers/replicas.js'
import type { Op } from '../model.js'
import { START_MS } from '../world/process.js'
import type { Writer } from './writer.js'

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

export async function relay (writer: Writer, { pauseMs, keys }: RelayPlan): Promise<void> {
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
