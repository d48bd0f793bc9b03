/**
 * Counters. Many writers increment and decrement the shared ones. The others belong to one writer,
 * which occasionally deletes them.
 */
import { MillpondError } from '../../../engine/errors.js'
import type { Writer } from '../writer.js'
import { fieldKey, operate, ownReplica, type LoopPlan } from './operate.js'

/**
 * Shared counters are never deleted, because a delete would also cancel increments that it had not
 * seen.
 */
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
 * Retries a call with the same id while its outcome is unknown, up to three attempts. After a
 * success, it calls once more half of the time. All these calls must count once (SPEC E9).
 */
async function repeated (writer: Writer, call: (id: string) => Promise<void>): Promise<void> {
  const { world: { model }, host, place } = writer
  const id = `${host.life} ${model.fields.ops.length}`
  const random = writer.random.fork(`${place} ${id}`)
  /**
   * The error of an attempt that may have been applied. A later rejection does not undo that
   * attempt.
   */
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
    // The increment was applied already.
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
