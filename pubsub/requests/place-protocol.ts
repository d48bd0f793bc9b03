/** A change of the place of a running node (SPEC R44). */
import * as v from '../../engine/checks/schema.js'
import type { Limits } from '../../engine/limits.js'

/** A node's share of the data, relative to the others'. */
export const weightWithin = ({ maxWeight }: Limits) =>
  v.pipe(v.number(), v.minValue(1 / maxWeight), v.maxValue(maxWeight))

export function placeChangeWithin (limits: Limits) {
  const name = v.optional(v.nullable(v.pipe(v.string(), v.minLength(1))))
  return v.strictObject({
    weight: v.optional(weightWithin(limits)),
    zone: name,
    host: name,
    isDrained: v.optional(v.boolean())
  })
}

/** Whatever is left out stays as it is. */
export interface PlaceChange {
  /** As the setting of a node, 0.001 to 1,000. */
  readonly weight?: number | undefined
  /** As the settings of a node; null for none. */
  readonly zone?: string | null | undefined
  readonly host?: string | null | undefined
  /** A drained node owns a placement group only while other nodes are fewer than its replicas. */
  readonly isDrained?: boolean | undefined
}
