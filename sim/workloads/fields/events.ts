/**
 * Each key has one event log, which many writers read. They forward its events late, out of order
 * and repeatedly. Each event has a time, and an increment also has an id or a position.
 */
import type { Cache } from '../../../node/cache/cache.js'
import { elementOf } from '../../judges/events.js'
import type { LoggedEvent } from '../../judges/field-op.js'
import { START_MS } from '../../world/process.js'
import type { Writer } from '../writer.js'
import { fieldKey, operate, type CallOptions, type LoopPlan } from './operate.js'

const ACTIONS = ['increment', 'increment', 'increment', 'increment', 'increment', 'raise', 'raise',
  'add', 'add', 'remove', 'delete'] as const
/** Long enough for a tombstone to be purged before an earlier event arrives. */
const MAX_LATE_MS = 6000

export async function events (writer: Writer, { pauseMs, keys }: LoopPlan): Promise<void> {
  const { random, place, world: { model, scheduler } } = writer
  while (writer.going) {
    const key = fieldKey(writer, 'events', String(random.int(0, keys - 1)))
    const log = model.fields.of<'events'>(place, key)
    const event = log.length > 0 && random.chance(0.3) ? random.pick(log).body : {
      offset: log.length,
      action: random.pick(ACTIONS),
      atMs: Math.floor(START_MS + scheduler.nowMs - random.between(0, MAX_LATE_MS)),
      value: random.int(1, 99)
    }
    const done = operate<'events'>(writer, key, event, (cache, ack) => sendEvent(cache, key, event, ack))
    if (random.chance(0.3)) await done
    await writer.sleep(random.between(0, pauseMs * 2))
  }
}

function sendEvent (cache: Cache, key: string, event: LoggedEvent, ack: CallOptions): Promise<void> {
  const { offset, action, value, atMs } = event
  const options = { ...ack, at: atMs }
  switch (action) {
    case 'increment': {
      const identity = offset % 2 === 0
        ? { id: `${offset}` }
        : { position: { source: key, offset } }
      return cache.increment(key, 'n', value, { ...options, ...identity })
    }
    case 'raise':
      return cache.raiseTo(key, 'max', value, options)
    case 'add':
      return cache.addToSet(key, 'tags', elementOf(event), options)
    case 'remove':
      return cache.removeFromSet(key, 'tags', elementOf(event), options)
    case 'delete':
      return cache.delete(key, options)
  }
}
