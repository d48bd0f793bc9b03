import { EnvelopeError } from '../../engine/errors.js'
import { chunksOf } from '../../engine/base/pieces.js'
import type { ReadContext } from '../context.js'
import type { RequestBody, ReadReply } from '../requests/request-protocol.js'
import type { ShardCursor } from './cursor-text.js'

/**
 * Fetches the cursors that correspond to a time (engine/walks/seek.ts), page by page.
 * @param since the time, as a version
 * @throws the errors of `ask`; EnvelopeError
 */
export async function cursorsSince (
  { router: { cache, topology: { shape } }, limits }: ReadContext,
  shards: readonly number[],
  since: number,
  ask: (request: RequestBody<'seek'>) => Promise<ReadReply<'seek'>>
): Promise<ShardCursor[]> {
  const cursors: ShardCursor[] = []
  for (const some of chunksOf(shards, limits.maxShardsPerPoll)) {
    let open: RequestBody<'seek'>['shards'] = some.map(shard => [shard, null, []])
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
