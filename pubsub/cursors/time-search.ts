/** Asks holders for the cursors of a time (engine/seek.ts), page by page. */
import { EnvelopeError } from '../../engine/errors.js'
import { piecesOf } from '../../engine/base/pieces.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import type { Asked } from '../requests/request-protocol.js'
import type { ShardCursor } from './cursor-text.js'

/**
 * All pages are of one holder, since a search goes by its log.
 * @param since a version-time
 * @throws as RequestClient.ask
 */
export async function cursorsSince (
  { context: { router: { cache, topology: { shape } }, requests, limits }, ending }: ConsumerScope,
  holder: string,
  shards: readonly number[],
  since: number
): Promise<ShardCursor[]> {
  const cursors: ShardCursor[] = []
  for (const some of piecesOf(shards, limits.maxShardsPerPoll)) {
    let open: Asked<'seek'>['shards'] = some.map(shard => [shard, null, []])
    while (open.length > 0) {
      const call = requests.begin({ signal: ending })
      const reply = await requests.ask(holder, 'seek', { cache, shape, since, shards: open }, call)
      if (reply.length === 0 || reply.some(([shard], i) => shard !== open[i]?.[0])) {
        throw new EnvelopeError('shape', `${holder} answered seek with other shards`)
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
