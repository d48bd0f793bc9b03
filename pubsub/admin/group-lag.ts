/** The lag of a consumer group, at its committed cursors or at any others (SPEC C27). */
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { chunksOf } from '../../engine/base/pieces.js'
import type { CallOptions } from '../../engine/calls/call.js'
import { EnvelopeError } from '../../engine/errors.js'
import type { ReadContext } from '../context.js'
import type { RequestBody } from '../requests/request-protocol.js'

export interface GroupLag {
  /**
   * The number of records that the group has yet to read, including deleted ones. While writes go
   * on, a few may be counted twice or not at all.
   */
  readonly keys: number
  /** How many of those records are deleted. The group keeps their tombstones from being purged. */
  readonly deletes: number
  /** The number of shards with unread records. */
  readonly shards: number
  /**
   * The age of the oldest unread write, by the clock of this process; 0 if there is none. A write
   * that was overwritten no longer counts, so keys that change all the time always look recent in a
   * single measurement. `monitorGroups` also counts how long it has seen them stay unread.
   */
  readonly ageMs: number
}

/**
 * @param cursors the cursors by shard. A shard without one is counted from its start
 * @param options the timeout applies to each request
 * @param onWaiting called with the placement group of each shard that has unread keys
 * @throws the errors of RequestClient.askReplica
 */
export async function lagAt (
  { router, requests, limits, ports }: ReadContext,
  cursors: ReadonlyMap<number, Uint8Array>,
  options: CallOptions,
  onWaiting?: (group: number) => void
): Promise<GroupLag> {
  const { cache, topology, topology: { shape } } = router
  const behind = new Set<number>()
  let [keys, deletes, oldestMs] = [0, 0, Infinity]
  for (const group of topology.allGroups()) {
    for (const some of chunksOf(topology.shardsOf(group), limits.maxShardsPerPoll)) {
      let open: RequestBody<'lag'>['shards'] = some.map(
        shard => [shard, cursors.get(shard) ?? null, null]
      )
      while (open.length > 0) {
        const request = { cache, shape, shards: open }
        const reply = await requests.askReplica(
          router,
          group,
          'lag',
          request,
          requests.begin(options)
        )
        if (reply.length === 0) {
          throw new EnvelopeError('shape', 'the reply to a lag request contains no shard')
        }
        open = open.slice(reply.length)
        for (const [shard, passed, more, stamp, deleted] of reply) {
          if (passed !== null) open.unshift([shard, cursors.get(shard) ?? null, passed])
          if (stamp === null) continue
          behind.add(shard)
          onWaiting?.(group)
          keys += more
          deletes += deleted
          oldestMs = Math.min(oldestMs, stamp / VERSION_UNITS_PER_MS)
        }
      }
    }
  }
  const ageMs = Math.max(0, Math.floor(ports.clock.wallMs() - oldestMs))
  return { keys, deletes, shards: behind.size, ageMs }
}
