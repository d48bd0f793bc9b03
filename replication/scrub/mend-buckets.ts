/**
 * Repairs outvoted buckets from one replica of the majority (SPEC R38). It fetches that replica's
 * entries, verifies that they add up to the checksum of the majority, and replaces the local
 * records that differ.
 */
import { decodeStateVector } from '../../engine/base/state-vector.js'
import { decodeEntry } from '../../engine/record/entry-bytes.js'
import type { Entry } from '../../engine/record/entry.js'
import { hashOfContents, movedBuckets, sumAt, ShardChecksums,
  type ChecksumParams } from '../../engine/scrub/tally.js'
import { eachInSteps, runInSlices } from '../../engine/steps.js'
import type { NodeIncarnation } from '../membership/heartbeat.js'
import { isInSync } from '../membership/phase-names.js'
import type { ShardSums } from '../peers/scrub-protocol.js'
import { requestSums } from './ask-sums.js'
import type { ScrubContext } from './scrub-context.js'

export interface BucketRepair {
  readonly shard: number
  readonly terms: ChecksumParams
  readonly peer: NodeIncarnation
  /** By bucket, the sum of the majority. */
  readonly sums: ReadonlyMap<number, bigint>
}

/**
 * May repair only some of the buckets. The next comparison shows what is left.
 * @throws whatever ShardContents throws during a repair
 */
export async function repairBuckets (context: ScrubContext, order: BucketRepair): Promise<void> {
  const { cache, limits, topology, contents, held, writes, sources, onEvent } = context
  const { shard, terms, peer } = order
  const wanted = [...order.sums.keys()].slice(0, limits.maxMendedRecords)
  const answer = await requestSums(context, peer, { shard, terms, wanted })
  if (answer === null || answer === 'silent') return
  const { buckets, theirs } = await verifiedBuckets(context, order, answer)
  const surplus = new Map<string, bigint>()
  const own = await contents.sums(shard, terms, (entry, bucket) => {
    if (!buckets.has(bucket)) return
    surplus.set(entry.key, (surplus.get(entry.key) ?? 0n) + hashOfContents(entry))
  })
  const keys: string[] = []
  const compare = (key: string): void => {
    const sum = (theirs.get(key) ?? []).reduce((all, entry) => all + hashOfContents(entry), 0n)
    if (sum !== (surplus.get(key) ?? 0n)) keys.push(key)
  }
  const all = new Set([...surplus.keys(), ...theirs.keys()])
  await runInSlices(eachInSteps(all, limits, compare), context, context.pace)
  const records = new Map(
    keys.slice(0, limits.maxMendedRecords).map(key => [key, theirs.get(key) ?? []])
  )
  const group = topology.groupOf(shard)
  // A leaving replica is repaired too, or two of them would block the handover for each other.
  const mayChange = isInSync(held.phase(group)) && !held.isParting(group)
  if (own === null || records.size === 0 || !mayChange) return
  sources.add(shard, peer.id)
  const repairing = { cut: terms.cut, records, below: decodeStateVector(answer.below, limits) }
  const repair = { cache, shard, node: peer.id, records: records.size }
  await contents.mend(shard, repairing, {
    publish: delta => writes.takeUpdate(shard, delta),
    onStored: isDeliveredAgain => onEvent({ type: 'scrub-repaired', ...repair, isDeliveredAgain })
  })
}

/** The buckets whose entries add up to the sum of the majority, and these entries by key. */
async function verifiedBuckets (context: ScrubContext, { terms, sums }: BucketRepair, answer: ShardSums) {
  const { limits, pace } = context
  const byBucket = new Map<number, Entry[]>(answer.entries.map(([bucket]) => [bucket, []]))
  const tally = new ShardChecksums(terms, limits, (entry, bucket) => byBucket.get(bucket)?.push(entry))
  const steps = eachInSteps(answer.entries.flatMap(([, some]) => some), limits, sent => {
    const entry = decodeEntry(sent[2], { of: sent[0], clock: sent[1] }, limits)
    if (entry !== null) tally.take(entry)
  })
  await runInSlices(steps, context, pace)
  const [came, moved] = [tally.sums, movedBuckets([answer], terms.buckets)]
  const [buckets, theirs] = [new Set<number>(), new Map<string, Entry[]>()]
  for (const [bucket, entries] of byBucket) {
    if (came === null || !sums.has(bucket) || moved.has(bucket)) continue
    if (sumAt(came, bucket) !== sums.get(bucket)) continue
    buckets.add(bucket)
    for (const entry of entries) {
      if (theirs.get(entry.key)?.push(entry) === undefined) theirs.set(entry.key, [entry])
    }
  }
  return { buckets, theirs }
}
