/**
 * A flush: what is buffered is logged, then published, and then the writers who wait for replicas
 * are told the number of the batch that has their writes.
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
 * Publishes what was logged, also where that was not all: under load there is always more to log.
 * @param isOver asked after each shard: the rest is left to the next call
 * @returns whether everything was logged that can be
 */
export function logAndPublish (
  { shards, outbox, acks }: LogAndPublishParts,
  isOver: () => boolean
): boolean {
  const isWhole = shards.flush(isOver)
  // A write that is not logged yet is in no batch: its writer waits for a later one.
  const isLogged = (shard: number): boolean => shards.isLogged(shard)
  for (const [group, sequence] of outbox.publish([...acks.wanted(isLogged)])) {
    acks.published(group, sequence)
  }
  return isWhole
}
