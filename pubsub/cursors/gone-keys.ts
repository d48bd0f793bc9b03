/**
 * The deletes that a shard which is read anew would never show (SPEC C35): their tombstones are
 * gone. The program's keys are looked up as the reset is told. To wait for the end of the shard
 * would lose them with a consumer that ends before, and a slow one never gets there.
 */
import type { Change } from '../../engine/changes.js'
import { describe } from '../../engine/checks/plain.js'
import { pauseUnlessAborted } from '../../engine/calls/on-abort.js'
import { turnsOf } from '../../engine/turns.js'
import { tokensOfBatch, type TokenOf } from './tokens.js'
import type { ConsumerContext } from '../context.js'
import { mayBeAnswered } from '../requests/ask/request-client.js'
import { getAfter } from './read-after.js'

type Keys = Iterable<string> | AsyncIterable<string>

/** Returns the keys that your copy has in the given shards. Keys of other shards are ignored. */
export type KnownKeys = (shards: readonly number[]) => Keys | Promise<Keys>

interface ResetBatch {
  readonly resets: readonly number[]
  readonly changes: readonly Change[]
  readonly cursor: string
}

/**
 * @returns the changes of the batch, behind a delete for each known key that does not exist
 * @throws TypeError, as getAfter, and what `knownKeys` throws
 */
export async function withGoneKeys (
  context: ConsumerContext,
  batch: ResetBatch,
  knownKeys: KnownKeys,
  signal: AbortSignal
): Promise<readonly Change[]> {
  const { router: { topology }, limits, ports } = context
  const [shards, turns] = [new Set(batch.resets), turnsOf(ports)]
  const met = new Set(batch.changes.map(({ key }) => key))
  const tokenOf = tokensOfBatch.get(batch) as TokenOf
  const gone: Change[] = []
  const unsure = new Set<string>()
  const lookUp = async (): Promise<void> => {
    for (const key of await absentOf(context, batch.cursor, [...unsure], signal)) {
      met.add(key)
      const shard = topology.shardOf(key)
      const token = tokenOf(shard)
      gone.push({ key, shard, deleted: true, fields: {}, changed: [], version: 0, token })
    }
    unsure.clear()
  }
  // A program may have filed its keys under a parent, and the batch may be from before a split.
  const parents = new Set(batch.resets.flatMap(shard => topology.ancestorsOf(shard)))
  for (const shard of batch.resets) for (const heir of topology.heirsOf(shard)) shards.add(heir)
  for await (const key of checked(await knownKeys([...new Set([...parents, ...batch.resets])]))) {
    if (typeof key !== 'string') {
      throw new TypeError(`knownKeys must return keys as strings, got ${describe(key)}`)
    }
    if (turns.isOver()) await turns.next()
    if (shards.has(topology.shardOf(key)) && !met.has(key)) unsure.add(key)
    if (unsure.size >= limits.maxKeysPerRead) await lookUp()
  }
  if (unsure.size > 0) await lookUp()
  return [...gone, ...batch.changes]
}

function checked (keys: unknown): Iterable<unknown> | AsyncIterable<unknown> {
  const isList = typeof keys === 'object' && keys !== null &&
    (Symbol.iterator in keys || Symbol.asyncIterator in keys)
  if (isList) return keys as Keys
  throw new TypeError(`knownKeys must return a list of keys, got ${describe(keys)}`)
}

/**
 * A holder that has seen less than the cursor may lack a delete, so only one that has answers. No
 * other shard is read meanwhile. So it gives up soon: the next consumer is told the reset again.
 */
async function absentOf (
  context: ConsumerContext,
  cursor: string,
  keys: readonly string[],
  signal: AbortSignal
): Promise<string[]> {
  for (let attempt = 1;; attempt++) {
    try {
      const found = await getAfter(context, [cursor], keys, { signal })
      return keys.filter((_, i) => found[i] === undefined)
    } catch (error) {
      if (attempt >= context.limits.maxGoneKeyAttempts || !mayBeAnswered(error)) throw error
      await pauseUnlessAborted(context.ports.timers, context.slots.retryMs, signal)
    }
  }
}
