/**
 * Reading a shard again cannot show deletes whose tombstones were purged, so they are reconstructed
 * from the option `knownKeys` (SPEC C35). The program's keys are looked up when the reset is
 * delivered. Waiting for the end of the shard would lose the deletes if the consumer ends earlier,
 * and a slow consumer never gets there.
 */
import type { Change } from '../../engine/changes.js'
import { describe } from '../../engine/checks/plain.js'
import { pauseUnlessAborted } from '../../engine/calls/on-abort.js'
import { timeSlicerOf } from '../../engine/turns.js'
import { tokensOfBatch, type TokenOf } from './tokens.js'
import type { ConsumerContext } from '../context.js'
import { isRetryable } from '../requests/ask/request-client.js'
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
 * @returns a delete for each known key that no longer exists, followed by the changes of the batch
 * @throws TypeError, and the errors of getAfter and `knownKeys`
 */
export async function withMissedDeletes (
  context: ConsumerContext,
  batch: ResetBatch,
  knownKeys: KnownKeys,
  signal: AbortSignal
): Promise<readonly Change[]> {
  const { router: { topology }, limits, ports } = context
  const [shards, turns] = [new Set(batch.resets), timeSlicerOf(ports)]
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
  // The program may have stored its keys under a parent shard, and the batch may predate a split.
  const parents = new Set(batch.resets.flatMap(shard => topology.ancestorsOf(shard)))
  for (const shard of batch.resets) for (const child of topology.childrenOf(shard)) shards.add(child)
  for await (const key of checkKeyList(await knownKeys([...new Set([...parents, ...batch.resets])]))) {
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

function checkKeyList (keys: unknown): Iterable<unknown> | AsyncIterable<unknown> {
  const isList = typeof keys === 'object' && keys !== null &&
    (Symbol.iterator in keys || Symbol.asyncIterator in keys)
  if (isList) return keys as Keys
  throw new TypeError(`knownKeys must return a list of keys, got ${describe(keys)}`)
}

/**
 * Returns the keys that do not exist. Only a replica that has caught up with the cursor answers,
 * because others may lack a delete. No other shard is read meanwhile, so this gives up soon. The
 * next consumer then gets the reset again.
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
      if (attempt >= context.limits.maxGoneKeyAttempts || !isRetryable(error)) throw error
      await pauseUnlessAborted(context.ports.timers, context.slots.retryMs, signal)
    }
  }
}
