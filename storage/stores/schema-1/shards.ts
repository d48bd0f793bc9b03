/** Replays the snapshot and the deltas of one shard of schema 1, and compacts the result. */
import { compactInSteps, type CompactedShard } from '../../../engine/blocks/fold.js'
import { NO_HORIZON } from '../../../engine/garbage/floor.js'
import type { Limits } from '../../../engine/limits.js'
import { Shard } from '../../../engine/shard.js'
import type { Steps } from '../../../engine/steps.js'
import { whyRefused } from '../../loading.js'
import { blobChecksum, type DeltaRow } from '../stored-blobs.js'
import { convertDelta, convertSnapshot } from './blobs.js'

export interface ConvertedShard {
  /** Null if the shard has no usable entry. */
  readonly folded: CompactedShard | null
  /**
   * Empty unless the shard is damaged. Otherwise the blobs that were not merged, beginning with a
   * damaged one. Intact deltas among them have the current format, so that a salvage can read them.
   */
  readonly rest: readonly RestBlob[]
  readonly keys: number
}

export interface RestBlob {
  readonly data: Uint8Array
  readonly isIntact: boolean
}

/** A placeholder for deltas whose rows are gone. */
const MISSING: RestBlob = { data: Uint8Array.of(0), isIntact: false }

/**
 * @param blobs in order: the snapshot, if there is one, has `seq` 0, and deltas count from 1
 * @param now the version-time
 * @throws Error if the shard exceeds `limits`
 */
export function* convertShard (
  number: number,
  blobs: readonly DeltaRow[],
  limits: Limits,
  now: number
): Steps<ConvertedShard> {
  // The shard only merges, so it needs no incarnation of its own and emits no delta.
  const ignore = (): void => {}
  const shard = new Shard({
    shard: number,
    incarnation: 0,
    limits,
    now: () => now,
    onDelta: ignore,
    onEvent: ignore
  })
  /** @returns false if entries before the update are missing */
  const merge = (update: Uint8Array): boolean => {
    const result = shard.merge(update, true)
    if (result.outcome !== 'refused') return result.outcome !== 'gap'
    throw new Error(
      `shard ${number} cannot be read (${whyRefused(result)}). Start with the default limits`
    )
  }
  const rest: RestBlob[] = []
  let lastSeq = 0
  let isCut = false
  for (const [index, { seq, data, checksum }] of blobs.entries()) {
    yield
    const isIntact = checksum === blobChecksum(data, number, seq)
    // Deltas after a lost one must not be taken for a continuation. A delta that merely cannot be
    // merged is different: the old release skipped it too, and stored more after it.
    isCut ||= !isIntact || seq > lastSeq + 1
    lastSeq = seq
    const convert = () =>
      index === 0 && seq === 0
        ? convertSnapshot(data, limits, now)
        : { update: convertDelta(data, limits), horizon: NO_HORIZON }
    const converted = isIntact ? unlessMalformed(convert) : undefined
    if (converted === undefined) rest.push({ data, isIntact: false })
    else if (!isCut && merge(converted.update)) shard.restoreHorizon(converted.horizon)
    else {
      if (rest.length === 0) rest.push(MISSING)
      rest.push({ data: converted.update, isIntact: true })
    }
  }
  const folded = shard.known.size === 0 ? null : yield* compactInSteps(shard, limits)
  return { folded, rest, keys: shard.index.size }
}

export function unlessMalformed<T> (decode: () => T): T | undefined {
  try {
    return decode()
  } catch (error) {
    if (error instanceof RangeError) return undefined
    throw error
  }
}
