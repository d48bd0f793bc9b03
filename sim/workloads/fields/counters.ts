/**
 * Counters: some are shared, and many writers add to them and take from them; others belong to one
 * writer, which deletes them now and then.
 */
import { MillpondError } from '../../../engine/errors.js'
import type { Writer } from '../writer.js'
import { fieldKey, operate, ownReplica, type LoopPlan } from './operate.js'

/** Shared counters are never deleted: a delete would also end increments it had not seen. */
export async function counters (writer: Writer, { pauseMs, keys }: LoopPlan): Promise<void> {
  const { random } = writer
  while (writer.going) {
    for (let burst = random.pick([1, 1, 1, 8]); burst > 0; burst--) {
      const key = fieldKey(writer, 'counter', String(random.int(0, keys - 1)))
      const body = {
        field: random.pick(['n', 'n', 'm']),
        by: random.chance(0.3) ? -random.int(1, 9) : random.int(1, 99)
      }
      const done = operate<'counter'>(
        writer,
        key,
        body,
        (cache, options) =>
          body.by % 3 === 0
            ? repeated(writer, id => cache.increment(key, body.field, body.by, { ...options, id }))
            : cache.increment(key, body.field, body.by, options)
      )
      if (random.chance(0.3)) await done
    }
    await writer.sleep(random.between(0, pauseMs * 2))
  }
}

/**
 * Calls with an id until one succeeds, as a program may that does not know the outcome, and half of
 * the time once more: all of them count once (SPEC E9).
 */
async function repeated (writer: Writer, call: (id: string) => Promise<void>): Promise<void> {
  const { world: { model }, host, place } = writer
  const id = `${host.life} ${model.fields.ops.length}`
  const random = writer.random.fork(`${place} ${id}`)
  /** An attempt that may have counted: one that was refused later takes nothing back. */
  let open: unknown
  for (let attempt = 1;; attempt++) {
    try {
      await call(id)
      break
    } catch (error) {
      if (!(error instanceof MillpondError) || error.changed !== 'maybe') throw open ?? error
      open = error
      if (attempt === 3 || !writer.going) throw error
    }
  }
  if (!random.chance(0.5)) return
  try {
    await call(id)
  } catch {
    // It counted before.
  }
}

export async function ownCounter (writer: Writer, { id, pauseMs }: LoopPlan): Promise<void> {
  const { random, host } = writer
  const key = fieldKey(writer, 'own', `${id}.${host.life}`)
  while (writer.going) {
    const resets = random.chance(0.1)
    const body = {
      by: resets ? 0 : random.int(1, 99),
      resets,
      seen: ownReplica(writer, key)?.operates === true
    }
    await operate<'own'>(writer, key, body, (cache, options) => {
      if (!resets) return cache.increment(key, 'n', body.by, options)
      return random.chance(0.5) ? cache.delete(key, options) : cache.unset(key, ['n'], options)
    })
    await writer.sleep(random.between(0, pauseMs * 2))
  }
}
