/** Changing the placement settings of a running node (SPEC R44). */
import * as v from '../../engine/checks/schema.js'
import type { Limits } from '../../engine/limits.js'

/** A node's share of the data, relative to the others'. */
export const weightSchema = ({ maxWeight }: Limits) =>
  v.pipe(v.number(), v.minValue(1 / maxWeight), v.maxValue(maxWeight))

export function placeChangeSchema (limits: Limits) {
  const name = v.optional(v.nullable(v.pipe(v.string(), v.minLength(1))))
  return v.strictObject({
    weight: v.optional(weightSchema(limits)),
    zone: name,
    host: name,
    isDrained: v.optional(v.boolean())
  })
}

/** A change to the placement settings of a node. Properties that you leave out stay unchanged. */
export interface PlaceChange {
  /** The node's `weight` setting, from 0.001 to 1,000. */
  readonly weight?: number | undefined
  /** The node's `zone` setting, and below its `host`. Null removes the setting. */
  readonly zone?: string | null | undefined
  readonly host?: string | null | undefined
  /**
   * A drained node is assigned a placement group only if there are too few other nodes for its
   * replicas.
   */
  readonly isDrained?: boolean | undefined
}
