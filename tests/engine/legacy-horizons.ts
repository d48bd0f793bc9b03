/** GC horizons as the release with schema 10 left them, once it had forgotten deletes. */
import { rowsAfter, BEFORE_ALL, rowsOf } from '../../engine/tombstones/archive.js'
import { NO_HORIZON, joinSketches, NO_SKETCH, sketchOf } from '../../engine/tombstones/horizon.js'
import type { Shard } from '../../engine/shard.js'
import { finish } from '../../engine/time-slices.js'

/** Replaces all compacted tombstones of a shard by a sketch with so many cells at most. */
export function forgetIntoSketch (shard: Shard, cells = 1): void {
  const rows = [...rowsOf(rowsAfter(shard.horizon.archive, BEFORE_ALL))]
  shard.restoreHorizon({ ...NO_HORIZON, sketch: joinSketches(NO_SKETCH, sketchOf(rows), cells) })
  finish(shard.forgetting({ deleteS: Infinity, expiryS: Infinity }))
}
