/** GC horizons as the release with schema 10 left them, once it had forgotten deletes. */
import { rowsAfter } from '../../engine/archive/archive.js'
import { BEFORE_ALL, rowsOf } from '../../engine/archive/table.js'
import { NO_HORIZON } from '../../engine/garbage/floor.js'
import { joinSketches, NO_SKETCH, sketchOf } from '../../engine/garbage/grave-sketch.js'
import type { Shard } from '../../engine/shard.js'
import { finish } from '../../engine/steps.js'

/** Replaces all compacted tombstones of a shard by a sketch with so many cells at most. */
export function forgetIntoSketch (shard: Shard, cells = 1): void {
  const rows = [...rowsOf(rowsAfter(shard.horizon.archive, BEFORE_ALL))]
  shard.restoreHorizon({ ...NO_HORIZON, sketch: joinSketches(NO_SKETCH, sketchOf(rows), cells) })
  finish(shard.forgetting({ deleteS: Infinity, expiryS: Infinity }))
}
