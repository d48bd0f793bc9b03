/** Asks for the cursors of a time (engine/walks/seek.ts), page by page. */
import { EnvelopeError } from '../../engine/errors.js'
import { piecesOf } from '../../engine/base/pieces.js'
import type { ReadContext } from '../context.js'
import type { Asked, ReadReply } from '../requests/request-protocol.js'
import type { ShardCursor } from './cursor-text.js'

/**
 * @param since a version-time
 * @throws what `ask` throws; EnvelopeError
 */
export async function cursorsSince (
  { router: { cache, topology: { shape } }, limits }: ReadContext,
  shards: readonly number[],
  since: number,
  ask: (request: Asked<'seek'>) => Promise<ReadReply<'seek'>>
): Promise<ShardCursor[]> {
  const cursors: ShardCursor[] = []
  for (const some of piecesOf(shards, limits.maxShardsPerPoll)) {
    let open: Asked<'seek'>['shards'] = some.map(shard => [shard, null, []])
    while (open.length > 0) {
      const reply = await ask({ cache, shape, since, shards: open })
      if (reply.length === 0 || reply.some(([shard], i) => shard !== open[i]?.[0])) {
        throw new EnvelopeError('shape', 'the reply to a seek request is for the wrong shards')
      }
      open = open.slice(reply.length)
      for (const [shard, cursor, found] of reply) {
        if (found === null) cursors.push([shard, cursor])
        else open.unshift([shard, cursor, found])
      }
    }
  }
  return cursors
}
