/**
 * One comparison of a shard with its other replicas (SPEC R37, R38).
 *
 *   one sum --all equal--> done
 *      +--moved, or differs--> a sum for each bucket, at a new cut each time, until none is open
 *
 *   an open bucket   has moved            stays open. A record that has moved twice is left out
 *                    is equal at all      is closed
 *                    outvotes this node   is repaired, and stays open until it is found equal
 *                    differs otherwise    is closed with an alarm
 */
import { pause } from '../../engine/base/pause.js'
import { movedBuckets, sumAt, type Sums, type ChecksumParams } from '../../engine/scrub/tally.js'
import { eachInSteps, runInSlices } from '../../engine/steps.js'
import type { ScrubVerdict } from '../events.js'
import type { NodeIncarnation } from '../membership/heartbeat.js'
import { requestSums } from './ask-sums.js'
import type { CopiedFrom } from './copy-sources.js'
import { repairBuckets } from './mend-buckets.js'
import type { ScrubContext } from './scrub-context.js'
import { Vote, type Ballot } from './vote.js'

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
function balloting (voter: Voter, { buckets, leftOut }: ChecksumParams): (bucket: number) => Ballot {
  const { node, sources, copiedKeys } = voter
  const copied = copiedKeys &&
    new Set(copiedKeys.filter(hash => !leftOut.has(hash)).map(hash => hash % buckets))
  return bucket => (
    { node, sum: sumAt(voter, bucket), sources: copied?.has(bucket) === false ? [] : sources }
  )
}
