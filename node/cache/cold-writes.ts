/**
 * A write of this process that has to wait for its record, because its shard is cold here (SPEC
 * S16). It keeps its place among the writes to its record for all of its time. Only where the read
 * fails it goes to any holder, and an unset or an add to a set not even then.
 */
import type { Clock } from '../../engine/ports.js'
import type { ShardAccess } from '../../storage/residency/shard-access.js'
import { mustKeepPlace, type Write } from '../../engine/write/write.js'
import type { WriteTerms } from '../../replication/writes/write-forwarder.js'
import { abortedBy, unlessAborted } from '../../engine/calls/call.js'

/** One of the two is called, with the time that is left. */
type WriteWays = Readonly<Record<'here' | 'elsewhere', (left: WriteTerms) => void>>

/** @throws what a way throws; BusyError, UnreadShardError, AbortedError (nothing changed) */
export async function afterColdRead (
  { shards, monotonic }: { shards: ShardAccess, monotonic: Pick<Clock, 'monotonicMs'> },
  shard: number,
  write: Write,
  terms: WriteTerms,
  { here, elsewhere }: WriteWays
): Promise<void> {
  const { timeoutMs, signal } = terms
  const endMs = monotonic.monotonicMs() + timeoutMs
  const left = () => ({
    ...terms,
    timeoutMs: Math.max(0, Math.floor(endMs - monotonic.monotonicMs()))
  })
  const taking = { hasBegun: false }
  const take = (way: WriteWays['here']) => (): void => {
    if (signal?.aborted === true) throw abortedBy(signal, 'no')
    taking.hasBegun = true
    way(left())
  }
  const need = { kind: 'keys', keys: [write.key], isChange: true } as const
  const instead = mustKeepPlace(write) ? undefined : take(elsewhere)
  const visit = Promise.resolve(shards.visit(shard, need, take(here), { timeoutMs, instead }))
  try {
    await unlessAborted(visit, signal, 'no')
  } catch (error) {
    if (!taking.hasBegun) throw error
    await visit // the way hears the signal itself
  }
}
