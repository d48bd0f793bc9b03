/**
 * Lists the items of a placement group one by one, for rounds in which a third or more of them
 * differ. Their values then take fewer bytes than the symbols would. An empty item takes one bit.
 */
import type { GroupSketch } from '../../engine/sketch/group-sketch.js'
import type { FilledItems } from './round-bytes.js'

/** @param withValues false for a filter */
export function filledItemsOf (sketch: GroupSketch, withValues: boolean): FilledItems {
  const bits = new Uint8Array(Math.ceil(sketch.places / 8))
  const values: number[] = []
  for (let place = 0; place < sketch.places; place++) {
    const [low, high] = sketch.valueAt(place)
    if (low + high === 0) continue
    bits[place >> 3] = (bits[place >> 3] ?? 0) | 1 << (place & 7)
    if (withValues) values.push(low, high)
  }
  return { bits, values: Uint32Array.from(values) }
}

/** Items in which two replicas differ. */
export interface DifferingItems {
  /** The items in which this node may lack something. */
  readonly wanted: number[]
  /** The items that are empty at the peer, but not here. */
  readonly onlyHere: number[]
}

/**
 * Compares the peer's items with the local ones. If the peer sent no values, all its non-empty
 * items are wanted.
 * @throws RangeError if the bitmap does not fit this group
 */
export function differingItems (ours: GroupSketch, { bits, values }: FilledItems): DifferingItems {
  if (bits.length !== Math.ceil(ours.places / 8)) {
    throw new RangeError(`${bits.length} bytes for ${ours.places} items`)
  }
  const items: DifferingItems = { wanted: [], onlyHere: [] }
  for (let place = 0, at = 0; place < ours.places; place++) {
    const [low, high] = ours.valueAt(place)
    if (((bits[place >> 3] ?? 0) >> (place & 7) & 1) === 1) {
      if (low !== values[at] || high !== values[at + 1]) items.wanted.push(ours.itemAt(place))
      at += 2
    } else if (low + high > 0) items.onlyHere.push(ours.itemAt(place))
  }
  return items
}
