/**
 * Probes estimate how many items differ between two replicas, so that the first answer has enough
 * symbols. Each item belongs to one probe, a byte that is the XOR of its items. Half of all items
 * share the first 16 probes, a quarter the next 16, and so on. The more items differ, the more
 * probes do. The error is about 20 %.
 *
 * Source: Flajolet & Martin, "Probabilistic Counting Algorithms for Data Base Applications" (1985).
 */
import { mixBits } from './symbols.js'

const PROBES_PER_LEVEL = 16
/** Enough for 2^17 items: the shards and the cursors of the largest cache. */
const LEVELS = 13
export const PROBE_BYTES = PROBES_PER_LEVEL * LEVELS

/** Changes in one probe cancel each other with a chance of one in 256. */
const SEEN_SHARE = 255 / 256
const GUESS_STEP = 1.05

/** XORs one half of an item's value into its probe. A second call removes it again. */
export function toggleProbe (probes: Uint8Array, item: number, half: number): void {
  const bits = mixBits(~item)
  const level = Math.min(Math.clz32(bits), LEVELS - 1)
  const at = level * PROBES_PER_LEVEL + bits % PROBES_PER_LEVEL
  probes[at] = probes[at] as number ^ half
}

export function addProbes (probes: Uint8Array, others: Uint8Array): void {
  for (let at = 0; at < PROBE_BYTES; at++) probes[at] = probes[at] as number ^ others[at] as number
}

/** Estimates the number of differing items from the differing probes, up to `most`. */
export function estimateDifferences (theirs: Uint8Array, ours: Uint8Array, most: number): number {
  const differing = theirs.reduce((sum, probe, at) => sum + Number(probe !== ours[at]), 0)
  let items = Math.max(1, differing)
  while (items < most && expectedAt(items) < differing) items *= GUESS_STEP
  return Math.min(most, Math.ceil(items))
}

function expectedAt (items: number): number {
  let probes = 0
  for (let level = 0; level < LEVELS; level++) {
    const share = 2 ** -Math.min(level + 1, LEVELS - 1) / PROBES_PER_LEVEL
    probes += PROBES_PER_LEVEL * SEEN_SHARE * (1 - (1 - share) ** items)
  }
  return probes
}
