/** The cold reads of a user-supplied store. */
import * as v from '../../engine/checks/schema.js'
import { assertHasMethods, describeRejected } from './checks.js'
import { coldReadsBy, type ColdReads } from '../../storage/cold-reads.js'

const Blobs = v.object({ bytes: v.bytes, places: v.instance(Uint32Array) })
const Damage = v.array(v.object({ shard: v.count, blobs: v.count }))

const ANSWERS = {
  bytes: v.count,
  rows: v.nullable(v.union([
    v.object({ kind: v.picklist(['snapshots', 'deltas']), blobs: Blobs }),
    v.object({ kind: v.literal('cursors'), shards: v.array(v.count) }),
    v.object({ kind: v.literal('damaged') })
  ])),
  tail: v.optional(
    v.object({ snapshot: v.nullable(v.bytes), onlyBlock: v.optional(v.bytes), deltas: Blobs })
  ),
  cursors: v.optional(v.object({
    cursors: v.array(v.object({ shard: v.count, consumerGroup: v.string(), cursor: v.bytes })),
    damaged: Damage,
    shards: v.pipe(v.count, v.minValue(1))
  })),
  mend: Damage,
  hotSet: v.optional(v.bytes),
  saveHotSet: v.unknown()
} satisfies Record<keyof ColdReads, unknown>

/**
 * @param awaited converts each failure to an error with a code
 * @throws TypeError if a method is missing
 */
export function guardedColdReads (
  inner: ColdReads,
  awaited: (method: string, call: () => Promise<unknown>) => Promise<unknown>
): ColdReads {
  assertHasMethods(inner, Object.keys(ANSWERS), 'Store.cold must implement ColdReads')
  return coldReadsBy((method, argument, filter) =>
    awaited(`cold.${method}`, async () => {
      const given = await inner[method](argument as never, filter)
      const answer = v.safeParse(ANSWERS[method], given)
      if (answer.success) return answer.output
      throw new TypeError(`it returned ${describeRejected(given)}: ${answer.issues[0].message}`)
    })
  )
}
