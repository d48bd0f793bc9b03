import type { Clock } from '../../engine/ports.js'
import type { ShardAccess } from '../../storage/residency/shard-access.js'
import { mustKeepOrder, type Write } from '../../engine/write/write.js'
import type { ForwardOptions } from '../../replication/writes/write-forwarder.js'
import { abortedBy, unlessAborted } from '../../engine/calls/call.js'

/** Exactly one of the two is called, with the remaining timeout. */
type WriteTargets = Readonly<Record<'here' | 'elsewhere', (left: ForwardOptions) => void>>

/**
 * Makes a local write wait until its record has been read from a cold shard (SPEC S16). The write
 * keeps its position among the writes to that record for its whole timeout. It is forwarded to
 * another replica only if the read fails, and an unset or an add to a set not even then.
 * @throws what the target throws; BusyError, UnreadShardError, AbortedError (nothing changed)
 */
export async function afterColdRead (
  { shards, monotonic }: { shards: ShardAccess, monotonic: Pick<Clock, 'monotonicMs'> },
  shard: number,
  write: Write,
  terms: ForwardOptions,
  { here, elsewhere }: WriteTargets
): Promise<void> {
  const { timeoutMs, signal } = terms
  const endMs = monotonic.monotonicMs() + timeoutMs
  const left = () => ({
    ...terms,
    timeoutMs: Math.max(0, Math.floor(endMs - monotonic.monotonicMs()))
  })
  const state = { hasBegun: false }
  const take = (target: WriteTargets['here']) => (): void => {
    if (signal?.aborted === true) throw abortedBy(signal, 'no')
    state.hasBegun = true
    target(left())
  }
  const need = { kind: 'keys', keys: [write.key], isChange: true } as const
  const instead = mustKeepOrder(write) ? undefined : take(elsewhere)
  const coldRead = Promise.resolve(shards.withShard(shard, need, take(here), { timeoutMs, instead }))
  try {
    await unlessAborted(coldRead, signal, 'no')
  } catch (error) {
    if (!state.hasBegun) throw error
    await coldRead // the target handles the abort signal itself
  }
}
