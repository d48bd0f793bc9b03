/**
 * One flush: it logs the buffered writes, publishes them, and records for the waiting writers which
 * batch has their writes.
 */
import type { ShardSet } from '../../storage/shard-set.js'
import type { Acks } from './acks.js'
import type { Outbox } from './outbox.js'

export interface LogAndPublishParts {
  readonly shards: Pick<ShardSet, 'flush' | 'isLogged'>
  readonly outbox: Outbox
  readonly acks: Pick<Acks, 'wanted' | 'published'>
}

/**
 * Publishes whatever was logged, even if more remains, because under load there is always more.
 * @param isOver is checked after each shard. If it is true, the rest is left to the next call
 * @returns whether everything was logged that can be
 */
export function logAndPublish (
  { shards, outbox, acks }: LogAndPublishParts,
  isOver: () => boolean
): boolean {
  const isComplete = shards.flush(isOver)
  // A write that is not logged yet is in no batch: its writer waits for a later one.
  const isLogged = (shard: number): boolean => shards.isLogged(shard)
  for (const [group, sequence] of outbox.publish([...acks.wanted(isLogged)])) {
    acks.published(group, sequence)
  }
  return isComplete
}
