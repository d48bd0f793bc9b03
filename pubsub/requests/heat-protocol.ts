/** The reply to the request `heat`: the load of each shard of one node, and its hottest keys. */
import * as v from '../../engine/checks/schema.js'

/** A shard that was never written to is empty. A cold one is on disk only. */
export const SHARD_STATE = { empty: 1, resident: 2, cold: 3 } as const
export const SHARD_STATE_RANGE = 4
/** The rates of shards are sent as whole tenths. */
export const RATE_UNITS = 10

export const HeatReply = v.object({
  /** False in the first reply, with which the node begins to count writes. */
  hasRates: v.boolean(),
  /**
   * Each placement group that the node holds, with two counts (ByteWriter) for each of its shards:
   * records * SHARD_STATE_RANGE + state, and writes per second * RATE_UNITS.
   */
  groups: v.array(v.tuple([v.count, v.bytes])),
  /** The keys with their writes per second, the hottest first. */
  keys: v.array(v.tuple([v.string(), v.number()]))
})
export type HeatReply = v.InferOutput<typeof HeatReply>
