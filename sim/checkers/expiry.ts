/**
 * Expired fields read as absent on every replica at any time, judged by the cluster time of the
 * replica's node (SPEC E23, T3). Once the world is healed they are also unset, so that consumers
 * learn of the expiry (C10).
 */
import { hasExpired } from '../../engine/record/reading.js'
import { entriesOf } from '../../engine/record/record.js'
import { kindOfKey } from '../judges/field-op.js'
import type { Model } from '../model.js'
import type { NodeMachine } from '../world/node-machine.js'
import { Violation } from '../violation.js'
import { heldShards, heldShardOf } from './shard-contents.js'

/** Fields that expire later than this are not waited for. */
const SOON_UNITS = 60_000_000

export function checkExpired (
  model: Model,
  place: string,
  { inside, name }: NodeMachine,
  cache: string
): void {
  const shards = inside?.replicas.get(cache)?.replicator.shards
  if (inside === undefined || shards === undefined) return
  const now = inside.membership.time.nowMs()
  for (const key of model.fields.keys(place)) {
    if (kindOfKey(key) !== 'dated') continue
    const ops = model.fields.of<'dated'>(place, key)
    if (!ops.some(({ body }) => body.expiresMs !== undefined && body.expiresMs <= now)) continue
    const fields = heldShardOf(shards, key)?.get(key) ?? {}
    for (const [field, value] of Object.entries(fields)) {
      const source = ops.find(({ body }) => body.sets[field] === value)
      // In the millisecond in which a field expires, it may read as present or as absent.
      if (source?.body.expiresMs !== undefined && source.body.expiresMs <= now - 1) {
        throw new Violation(
          'what has expired reads as absent',
          `${name}: ${key}.${field} ended ${
            (now - source.body.expiresMs).toFixed(1)
          } ms ago and reads as ${JSON.stringify(value)}`
        )
      }
    }
  }
}

/**
 * Describes a record with fields that have expired, or soon will, and are not unset yet. Returns
 * null if there is none.
 */
export function notYetUnset (machines: readonly NodeMachine[], cache: string): string | null {
  for (const { inside, name } of machines) {
    for (const shard of heldShards(inside?.replicas.get(cache)?.replicator.shards)) {
      for (const [key, head] of shard.index) {
        const entry = entriesOf(head).find(each =>
          each.shape.set > 0 && hasExpired(each, shard.now + SOON_UNITS)
        )
        if (entry !== undefined) {
          return `${key} on ${name}: ${
            entry.shape.names.join(', ')
          } ends at ${entry.extra?.expires}, it is ${shard.now}`
        }
      }
    }
  }
  return null
}
