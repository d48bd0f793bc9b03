/**
 * Compares one shard with its other replicas, votes on the differences, and repairs the local
 * replica if it is outvoted (SPEC R37, R38).
 *
 *   one checksum --all equal--> done
 *      +--changed or differs--> a checksum per bucket, at a new cut each time, until none is open
 *
 *   an open bucket that   has changed          stays open; a record that changed twice is left out
 *                         is equal everywhere  is closed
 *                         outvotes this node   is repaired, and stays open until it is equal
 *                         differs otherwise    is closed with an alert
 */
import { pause } from '../../engine/async/timers.js'
import { groupedBy } from '../../engine/base/collections.js'
import { decodeStateVector, encodeStateVector } from '../../engine/base/state-vector.js'
import { MillpondError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { decodeEntry } from '../../engine/record/entry-codec.js'
import type { Entry } from '../../engine/record/entry.js'
import { hashOfContents, movedBuckets, ShardChecksums, SUM_BYTES, sumAt, type ChecksumParams,
  type Sums } from '../../engine/scrub.js'
import { eachInSteps, runInSlices } from '../../engine/time-slices.js'
import { copyToChildren, passToChildren, type Topology } from '../../engine/topology/topology.js'
import type { ScrubThrottle, ShardContents } from '../../storage/scrubbing.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { StoredSetting } from '../../storage/store.js'
import type { CacheContext } from '../contexts.js'
import type { ScrubVerdict } from '../events.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { Roster } from '../groups/roster.js'
import type { NodeIncarnation } from '../membership/heartbeat.js'
import { isInSync } from '../membership/phases.js'
import type { PeerClient } from '../peers/peer-client.js'
import type { ShardSums } from '../peers/peer-protocol.js'
import type { LocalWrites } from '../writes/local-writes.js'

/* Requests the checksums of a shard from one replica, and waits while it computes them. */

export interface SumsQuery {
  readonly shard: number
  readonly terms: ChecksumParams
  /** The buckets whose entries are asked for. Default: none. */
  readonly wanted?: readonly number[]
}

/**
 * A replica that has not computed a shard's checksums in this time gets no vote. It is enough for
 * 10 GB at the scrub's speed.
 */
const SCRUB_PASS_MS = 600_000

/**
 * @returns null if the replica cannot be compared at this cut, or `silent` if asking again is
 *   useless because it has left, does not reply, or fails
 */
async function requestSums (
  { client, self, pace, ports: { clock }, nextId }: ScrubContext,
  peer: NodeIncarnation,
  { shard, terms: { cut, buckets, leftOut }, wanted = [] }: SumsQuery
): Promise<ShardSums | 'silent' | null> {
  const request = {
    from: self.id,
    id: nextId(),
    shard,
    cut: encodeStateVector(cut),
    buckets,
    leftOut: [...leftOut],
    wanted: [...wanted]
  }
  const endMs = clock.monotonicMs() + SCRUB_PASS_MS
  try {
    while (!pace.isClosed && clock.monotonicMs() < endMs) {
      const answer = await client.ask(peer, 'sums', request)
      if (answer === 'later') continue
      return answer === null || answer.sums.length === buckets * SUM_BYTES ? answer : 'silent'
    }
  } catch (error) {
    if (!(error instanceof MillpondError)) throw error
  }
  return 'silent'
}

/*
 * Repairs outvoted buckets from one replica of the majority (SPEC R38). It fetches that replica's
 * entries, verifies that they add up to the checksum of the majority, and replaces the local
 * records that differ.
 */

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
async function repairBuckets (context: ScrubContext, order: BucketRepair): Promise<void> {
  const { cache, limits, topology, contents, held, writes, sources, onEvent } = context
  const { shard, terms, peer } = order
  const wanted = [...order.sums.keys()].slice(0, limits.maxScrubRepairedRecords)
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
    keys.slice(0, limits.maxScrubRepairedRecords).map(key => [key, theirs.get(key) ?? []])
  )
  const group = topology.groupOf(shard)
  // A leaving replica is repaired too, or two of them would block the handover for each other.
  const mayChange = isInSync(held.phase(group)) && !held.isAboutToDrop(group)
  if (own === null || records.size === 0 || !mayChange) return
  sources.add(shard, peer.id)
  const repairing = { cut: terms.cut, records, below: decodeStateVector(answer.below, limits) }
  const repair = { cache, shard, node: peer.id, records: records.size }
  await contents.repair(shard, repairing, {
    publish: delta => writes.takeUpdate(shard, delta),
    onStored: isDeliveredAgain => onEvent({ type: 'scrub-repaired', ...repair, isDeliveredAgain })
  })
}

/** The buckets whose entries add up to the sum of the majority, and these entries by key. */
async function verifiedBuckets (
  context: ScrubContext,
  { terms, sums }: BucketRepair,
  answer: ShardSums
) {
  const { limits, pace } = context
  const byBucket = new Map<number, Entry[]>(answer.entries.map(([bucket]) => [bucket, []]))
  const checksums = new ShardChecksums(
    terms,
    limits,
    (entry, bucket) => byBucket.get(bucket)?.push(entry)
  )
  const steps = eachInSteps(answer.entries.flatMap(([, some]) => some), limits, sent => {
    const entry = decodeEntry(sent[2], { of: sent[0], clock: sent[1] }, limits)
    if (entry !== null) checksums.take(entry)
  })
  await runInSlices(steps, context, pace)
  const [came, moved] = [checksums.sums, movedBuckets([answer], terms.buckets)]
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

/*
 * The vote decides which replicas are right if the checksums of a bucket differ (SPEC R38). A side
 * wins if it has more independent replicas than there are replicas outside it.
 */

interface Ballot {
  readonly node: string
  readonly sum: bigint
  /** From CopySources.of. */
  readonly sources: readonly string[]
}

export class Vote {
  /** @param replicas the number of all replicas, including those that have not replied */
  constructor (readonly replicas: number) {}

  /** @returns null if there is no majority */
  majority (ballots: readonly Ballot[]): readonly Ballot[] | null {
    for (const side of groupedBy(ballots, ({ sum }) => sum).values()) {
      const against = ballots.filter(ballot => !side.includes(ballot)).map(({ node }) => node)
      if (independentVotes(side, against) > this.replicas - side.length) return side
    }
    return null
  }
}

/**
 * Counts the independent replicas of a side. Two replicas count once if one has copied from the
 * other, or both from a third. A third that now disagrees with them is not the source of their
 * checksum, and is ignored. A third that does not vote cannot say whom it had copied, so its copies
 * add no vote to the others.
 */
function independentVotes (side: readonly Ballot[], against: readonly string[]): number {
  let families: string[][] = []
  for (const { node, sources } of side) {
    const names = [node, ...sources.filter(source => !against.includes(source))]
    const overlaps = (family: readonly string[]): boolean =>
      family.some(name => names.includes(name))
    families = [...families.filter(it => !overlaps(it)), [...names,
      ...families.filter(overlaps).flat()]]
  }
  const isKnown = (name: string): boolean => side.some(({ node }) => node === name)
  return Math.max(1, families.filter(family => family.every(isKnown)).length)
}

interface Voter extends Sums, CopiedFrom {
  readonly node: string
  readonly opponents?: readonly string[] | undefined
}

interface BucketDifference {
  readonly verdict: ScrubVerdict
  /** The outvoted nodes, or all nodes if there is no majority. */
  readonly nodes: readonly string[]
}

export class ShardComparison {
  /** By bucket, the differences that are left. */
  readonly differences = new Map<number, BucketDifference>()
  /** The replicas that took part in the comparison of every closed bucket. */
  readonly voters: Set<string>
  /** The nodes with which the other replicas have found a difference before. */
  readonly opponents = new Set<string>()
  readonly #context: ScrubContext
  readonly #shard: number
  readonly #vote: Vote
  readonly #leftOut = new Set<number>()
  readonly #reported = new Set<ScrubVerdict>()
  #peers: readonly NodeIncarnation[]
  #open = new Set([0])
  #movedBefore = new Set<number>()
  #buckets = 1

  /** @param peers the other in-sync replicas */
  constructor (context: ScrubContext, shard: number, peers: readonly NodeIncarnation[]) {
    this.#context = context
    this.#shard = shard
    this.#peers = peers
    this.#vote = new Vote(peers.length + 1)
    this.voters = new Set(peers.map(({ id }) => id))
  }

  /** Whether each bucket was compared with at least one other replica. */
  get isOver (): boolean {
    return this.#open.size === 0
  }

  /** Hashes of the keys that were left out, because they were written meanwhile. */
  get leftOut (): ReadonlySet<number> {
    return this.#leftOut
  }

  /** @throws whatever ShardContents throws during a repair */
  async run (): Promise<void> {
    const { limits, ports, timing, pace } = this.#context
    for (let left = limits.maxScrubAttempts; left > 0 && !this.isOver; left--) {
      const wasAnswered = await this.#attempt(left === 1)
      if (this.#peers.length === 0 || pace.isClosed) break
      if (!wasAnswered) await pause(ports.timers, timing.heartbeatMs)
    }
    for (const difference of this.differences.values()) this.#report(difference)
  }

  /** @returns whether this node and each replica that is asked could be compared */
  async #attempt (isLast: boolean): Promise<boolean> {
    const { shards, contents, sources, self } = this.#context
    const shard = this.#shard
    const cut = new Map(shards.known(shard))
    const terms = { cut, buckets: this.#buckets, leftOut: new Set(this.#leftOut) }
    const asked = this.#peers
    const [own, ...answers] = await Promise.all([
      contents.sums(shard, terms),
      ...asked.map(peer => requestSums(this.#context, peer, { shard, terms }))
    ])
    this.#peers = asked.filter((_, i) => answers[i] !== 'silent')
    const others = asked.flatMap(({ id }, i): Voter[] => {
      const answer = answers[i] ?? null
      return answer === null || answer === 'silent' ? [] : [{ ...answer, node: id }]
    })
    for (const node of others.flatMap(it => it.opponents ?? [])) this.opponents.add(node)
    const isWhole = others.length === this.#peers.length
    if (own === null || others.length === 0 || !(isWhole || isLast)) return false
    for (const { id } of asked) if (!others.some(({ node }) => node === id)) this.voters.delete(id)
    const voters = [{ ...own, node: self.id, ...sources.of(shard) }, ...others]
    if (terms.buckets > 1) await this.#evaluate(voters, terms)
    else this.#narrow(voters)
    return true
  }

  #narrow (voters: readonly Voter[]): void {
    const isSame = movedBuckets(voters, 1).size === 0 &&
      new Set(voters.map(voter => sumAt(voter, 0))).size === 1
    this.#buckets = isSame ? 0 : this.#context.contents.bucketsOf(this.#shard)
    this.#open = new Set(Array.from({ length: this.#buckets }, (_, bucket) => bucket))
  }

  async #evaluate (voters: readonly Voter[], terms: ChecksumParams): Promise<void> {
    const { self, limits, pace } = this.#context
    const moved = movedBuckets(voters, terms.buckets)
    const outvoted = new Map<NodeIncarnation, Map<number, bigint>>()
    const ballotsOf = voters.map(voter => balloting(voter, terms))
    const evaluate = (bucket: number): void => {
      const ballots = ballotsOf.map(ballotOf => ballotOf(bucket))
      const isSame = ballots.every(({ sum }) => sum === ballots[0]?.sum)
      const side = isSame ? ballots : this.#vote.majority(ballots)
      const nodes = ballots.filter(it => side?.includes(it) !== true).map(({ node }) => node)
      const isOwn = side !== null && nodes.includes(self.id)
      const verdict = side === null ? 'no-majority' : isOwn ? 'outvoted' : 'peer-outvoted'
      if (isSame) this.differences.delete(bucket)
      else this.differences.set(bucket, { verdict, nodes })
      const [right] = isOwn ? side : []
      const peer = this.#peers.find(({ id }) => id === right?.node)
      if (right === undefined || peer === undefined) return void this.#open.delete(bucket)
      this.#report({ verdict, nodes })
      outvoted.set(peer, (outvoted.get(peer) ?? new Map<number, bigint>()).set(bucket, right.sum))
    }
    const still = [...this.#open].filter(bucket => !moved.has(bucket))
    await runInSlices(eachInSteps(still, limits, evaluate), pace, pace)
    for (const hash of voters.flatMap(voter => voter.moved)) {
      const isInTheWay = this.#open.has(hash % terms.buckets)
      // A record that has changed only once is likely to be unchanged the next time.
      if (isInTheWay && this.#movedBefore.has(hash)) this.#leaveOut(hash)
    }
    this.#movedBefore = new Set(voters.flatMap(voter => voter.moved))
    for (const [peer, sums] of outvoted) {
      await repairBuckets(this.#context, { shard: this.#shard, terms, peer, sums })
    }
  }

  #leaveOut (hash: number): void {
    if (this.#leftOut.size < this.#context.limits.maxScrubMovedKeys) this.#leftOut.add(hash)
  }

  #report ({ verdict, nodes }: BucketDifference): void {
    const { cache, onEvent } = this.#context
    if (this.#reported.has(verdict)) return
    this.#reported.add(verdict)
    onEvent({ type: 'scrub-differs', cache, shard: this.#shard, verdict, nodes })
  }
}

/** @returns a function that gives the voter's ballot for a bucket */
function balloting (
  voter: Voter,
  { buckets, leftOut }: ChecksumParams
): (bucket: number) => Ballot {
  const { node, sources, copiedKeys } = voter
  const copied = copiedKeys &&
    new Set(copiedKeys.filter(hash => !leftOut.has(hash)).map(hash => hash % buckets))
  return bucket => (
    { node, sum: sumAt(voter, bucket), sources: copied?.has(bucket) === false ? [] : sources }
  )
}

/*
 * For each shard, the nodes from which this one has fetched entries since all replicas last agreed.
 * A copy of a damaged replica agrees with it, and must not turn it into a majority (SPEC R38).
 *
 * An agreement says nothing about the records that the comparison left out, so those still count as
 * copies. The store keeps only the node names, so after a restart each shard counts as a copy from
 * all of them. A name is stored before any entry that came from that node.
 */

interface CopiedFrom {
  readonly sources: readonly string[]
  /** Hashes of the only keys of the shard that count as copies. Default: all do. */
  readonly copiedKeys?: readonly number[] | undefined
}

const NOT_COPIED: CopiedFrom = { sources: [] }

export class CopySources {
  readonly #kept: StoredSetting | undefined
  readonly #limits: Limits
  /** Many shards share one object. */
  readonly #byShard = new Map<number, CopiedFrom>()
  #saved: readonly string[] = []
  /** The shard that is being compared, until it is copied again. */
  #watched: number | undefined

  /** @param kept undefined for an in-memory store */
  constructor (kept: StoredSetting | undefined, limits: Limits) {
    this.#kept = kept
    this.#limits = limits
  }

  /** @throws StoreError */
  load (): void {
    this.#saved = (this.#kept?.read() ?? '').split(' ').filter(name => name !== '')
  }

  /** @param shards the shards of which the store had data */
  restore (shards: Iterable<number>): void {
    const copied = { sources: this.#saved }
    for (const shard of this.#saved.length === 0 ? [] : shards) this.#byShard.set(shard, copied)
  }

  /** The child shards of a copy are copies. */
  followSplit (topology: Topology): void {
    copyToChildren(topology, this.#byShard, (a, b) => {
      const sources = [...new Set([...a.sources, ...b.sources])]
      const keys = a.copiedKeys && b.copiedKeys && new Set([...a.copiedKeys, ...b.copiedKeys])
      const areFew = keys !== undefined && keys.size <= this.#limits.maxCopiedKeys
      return areFew ? { sources, copiedKeys: [...keys] } : { sources }
    })
  }

  of (shard: number): CopiedFrom {
    return this.#byShard.get(shard) ?? NOT_COPIED
  }

  /** Call it synchronously with the merge. */
  add (shard: number, node: string): void {
    if (this.#watched === shard) this.#watched = undefined
    const { sources } = this.of(shard)
    this.#byShard.set(shard, { sources: sources.includes(node) ? sources : [...sources, node] })
    if (!this.#saved.includes(node)) this.#save([...this.#saved, node])
  }

  /** Call it when a comparison begins. @returns a function to call if all replicas agree */
  watch (shard: number): (leftOut: ReadonlySet<number>) => void {
    this.#watched = shard
    return leftOut => {
      if (this.#watched !== shard) return
      const { sources, copiedKeys: before = [...leftOut] } = this.of(shard)
      const copiedKeys = before.filter(hash => leftOut.has(hash))
      if (sources.length === 0 || copiedKeys.length === 0) this.#byShard.delete(shard)
      else if (copiedKeys.length <= this.#limits.maxCopiedKeys) {
        this.#byShard.set(shard, { sources, copiedKeys })
      }
    }
  }

  /**
   * Call it after a round. It drops shards that are no longer held, and names that no shard uses.
   */
  tidy (topology: Topology, isHeld: (group: number) => boolean): void {
    const names = new Set<string>()
    for (const [shard, { sources }] of this.#byShard) {
      if (isHeld(topology.groupOf(shard))) sources.forEach(node => names.add(node))
      else this.#byShard.delete(shard)
    }
    if (names.size !== this.#saved.length) this.#save([...names])
  }

  #save (names: readonly string[]): void {
    this.#saved = names
    try {
      this.#kept?.write(names.join(' '))
    } catch {
      // A failing store is reported at its next commit. The next round writes the names again.
      this.#saved = [...names, '']
    }
  }
}

/* The outcome of the last scrub of each shard, for the status (SPEC R37). */

/**
 * - `partly`: records that were written meanwhile were left out.
 * - `uncompared`: a replica could not be compared, or too much was written meanwhile.
 */
export type ScrubOutcome = 'same' | 'partly' | 'uncompared' | 'differs'

export class ScrubFindings {
  /** Rounds that this incarnation has completed. */
  rounds = 0
  /** Completed comparisons, which excludes `uncompared` ones. */
  compared = 0
  /** The shards that differ, and in which this node may be right. */
  readonly disputed = new Set<number>()
  /** The held shards whose outcome is not `same`. */
  readonly #byShard = new Map<number, ScrubOutcome>()
  /** For each shard that differs, the other replicas that may be right. */
  readonly #opponents = new Map<number, readonly string[]>()

  /** Records a difference. Call it at once, because the rest of the shard's scrub may fail. */
  found (shard: number, opponents: readonly string[], mayBeRight: boolean): void {
    if (mayBeRight) this.disputed.add(shard)
    else this.disputed.delete(shard)
    this.#byShard.set(shard, 'differs')
    this.#opponents.set(shard, opponents)
  }

  /**
   * Stops reporting this node to peers. A peer that missed that it was given up would wait for it
   * again.
   * @returns whether the node may have been right in any shard that differs
   */
  dropOpponent (node: string): boolean {
    const named = [...this.#opponents].filter(([, nodes]) => nodes.includes(node))
    for (const [shard, nodes] of named) this.#opponents.set(shard, nodes.filter(it => it !== node))
    return named.length > 0
  }

  opponentsOf (shard: number): readonly string[] {
    return this.#opponents.get(shard) ?? []
  }

  /** A recorded difference remains until a comparison finds none. */
  note (shard: number, outcome: ScrubOutcome): void {
    if (outcome !== 'uncompared') this.compared++
    if (outcome === 'same') this.#byShard.delete(shard)
    else if (outcome !== 'uncompared' || !this.differs(shard)) {
      this.#byShard.set(shard, outcome)
    }
    if (this.differs(shard)) return
    this.#opponents.delete(shard)
    this.disputed.delete(shard)
  }

  differs (shard: number): boolean {
    return this.#byShard.get(shard) === 'differs'
  }

  followSplit (topology: Topology): void {
    passToChildren(topology, this.disputed)
    copyToChildren(topology, this.#byShard, (a, b) => b === 'differs' ? b : a)
    copyToChildren(topology, this.#opponents, (a, b) => [...new Set([...a, ...b])])
  }

  forget (shard: number): void {
    this.#byShard.delete(shard)
    this.#opponents.delete(shard)
    this.disputed.delete(shard)
  }

  shards (outcome: ScrubOutcome): number[] {
    const found: number[] = []
    for (const [shard, each] of this.#byShard) if (each === outcome) found.push(shard)
    return found
  }
}

/* The state that the components of the scrub share. */

export interface ScrubParts {
  readonly shards: ShardSet
  readonly held: Pick<HeldGroups, 'phase' | 'has' | 'owners' | 'isHandingOver' | 'isAboutToDrop'>
  readonly peers: CachePeers
  readonly roster: Pick<Roster, 'absent'>
  readonly client: Pick<PeerClient, 'ask'>
  readonly writes: Pick<LocalWrites, 'takeUpdate'>
  readonly sources: CopySources
}

export interface ScrubContext extends CacheContext, ScrubParts {
  readonly contents: ShardContents
  readonly findings: Pick<ScrubFindings, 'opponentsOf'>
  readonly pace: ScrubThrottle
  /** Returns a request id that is unique for this node. */
  readonly nextId: () => string
}
