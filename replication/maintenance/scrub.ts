/**
 * The scrub of one cache on one node (SPEC R37 to R39). A round takes timing.scrubPeriodMs, and
 * reaches each shard number once. Each replica runs its own rounds, and repairs only itself.
 *
 *   shard --> compared with other replicas (scrub-comparison.ts) --> compared with the local store
 *
 * Shards that differ are rechecked several times per period. Each incarnation starts at a different
 * shard. If the start depended on the wall clock, a node that restarts every night would always
 * skip the same shards.
 *
 * Invariants:
 * - One shard is scrubbed at a time.
 * - The store is rewritten from memory only if the other replicas agree with memory.
 */
import { Semaphore } from '../../engine/async/concurrency.js'
import { pause, settledWithin } from '../../engine/async/timers.js'
import { hash32 } from '../../engine/base/hash.js'
import { covers, decodeStateVector, encodeStateVector,
  type StateVector } from '../../engine/base/state-vector.js'
import { EnvelopeError } from '../../engine/errors.js'
import type { Timer } from '../../engine/ports.js'
import { encodeEntry } from '../../engine/record/entry-codec.js'
import type { Entry } from '../../engine/record/entry.js'
import { passToChildren } from '../../engine/topology/topology.js'
import { ScrubThrottle, ShardContents, SCRUB_PAUSE_MS } from '../../storage/scrubbing.js'
import type { CacheContext } from '../contexts.js'
import type { NodeIncarnation } from '../membership/heartbeat.js'
import { isInSync } from '../membership/phases.js'
import { isUnreachable } from '../peers/peer-client.js'
import type { ScrubRequest, ShardSums } from '../peers/peer-protocol.js'
import { ScrubFindings, ShardComparison, type ScrubContext, type ScrubOutcome,
  type ScrubParts } from './scrub-comparison.js'

/*
 * Answers a peer's request for the checksums of a shard. Computing them may outlast a request, so
 * the computation continues while the peer repeats its request. One computation runs at a time, and
 * one request is kept for each member.
 */

type SumsRequest = Extract<ScrubRequest, { op: 'sums' }>

/** The approximate size of an entry's dot in a reply. */
const DOT_BYTES = 16

class SumsServer {
  readonly #context: ScrubContext
  readonly #mutex = new Semaphore(1)
  /** By the node that asks. */
  readonly #asked = new Map<string, { id: string, answer: Promise<ShardSums | null> }>()

  constructor (context: ScrubContext) {
    this.#context = context
  }

  /** @throws EnvelopeError if the cut is not a state vector; whatever ShardContents.sums throws */
  async answer (request: SumsRequest): Promise<ShardSums | 'later' | null> {
    const { membership: { members }, topology, ports, timing } = this.#context
    const { from, id, shard } = request
    for (const node of this.#asked.keys()) if (!members.has(node)) this.#asked.delete(node)
    if (!members.has(from) || !topology.includes(shard)) return null
    const last = this.#asked.get(from)
    const answer = last?.id === id ? last.answer : this.#work(request, this.#cutOf(request))
    this.#asked.set(from, { id, answer })
    if (!await settledWithin(answer, ports.timers, timing.requestTimeoutMs / 2)) return 'later'
    if (this.#asked.get(from)?.id === id) this.#asked.delete(from)
    return await answer
  }

  #cutOf ({ cut }: SumsRequest): StateVector {
    try {
      return decodeStateVector(cut, this.#context.limits)
    } catch {
      throw new EnvelopeError('shape', 'the request has an invalid state vector')
    }
  }

  async #work (request: SumsRequest, cut: StateVector): Promise<ShardSums | null> {
    const { shards, held, topology, ports, timing, pace } = this.#context
    const { shard, from, id } = request
    const isWanted = (): boolean => !pace.isClosed && isInSync(held.phase(topology.groupOf(shard)))
    // The last deltas below the cut may still be in flight.
    const endMs = ports.clock.monotonicMs() + timing.requestTimeoutMs / 4
    while (isWanted() && !covers(shards.known(shard), cut)) {
      if (ports.clock.monotonicMs() >= endMs) return null
      await pause(ports.timers, SCRUB_PAUSE_MS)
    }
    await Promise.resolve() // lets `answer` register the request first
    return await this.#mutex.run(async () =>
      isWanted() && this.#asked.get(from)?.id === id ? await this.#sums(request, cut) : null
    )
  }

  async #sums (request: SumsRequest, cut: StateVector): Promise<ShardSums | null> {
    const { shards, contents, sources, findings, limits } = this.#context
    const { shard, buckets, leftOut, wanted } = request
    const gathered = new Map(
      wanted.map(bucket => [bucket, { bytes: 0, entries: [] as ShardSums['entries'][number][1] }])
    )
    let capacity = limits.maxDiffReplyBytes
    const gather = (entry: Entry, bucket: number): void => {
      const into = gathered.get(bucket)
      if (into === undefined) return
      const bytes = encodeEntry(entry)
      into.entries.push([entry.incarnation, entry.clock, bytes])
      into.bytes += DOT_BYTES + bytes.length
      capacity -= DOT_BYTES + bytes.length
      if (capacity >= 0) return
      for (const [each, { bytes: taken }] of [...gathered].reverse()) {
        if (capacity >= 0 || (gathered.size === 1 && taken <= limits.maxUpdateBytes)) return
        gathered.delete(each)
        capacity += taken
      }
    }
    const found = await contents.sums(shard, { cut, buckets, leftOut: new Set(leftOut) }, gather)
    const { sources: nodes, copiedKeys } = sources.of(shard)
    const opponents = [...findings.opponentsOf(shard)]
    return found && {
      sums: found.sums,
      moved: [...found.moved],
      sources: [...nodes],
      ...copiedKeys && { copiedKeys: [...copiedKeys] },
      ...opponents.length > 0 && { opponents },
      below: encodeStateVector(shards.horizon(shard).below),
      entries: [...gathered].map(([bucket, { entries }]) => [bucket, entries])
    }
  }
}

/** The first step, and the recheck of a differing shard, wait for the period divided by this. */
const CHECKS_PER_PERIOD = 24
/**
 * A process scrubs its first shard within this time. Processes may be short-lived, but startup is
 * busy.
 */
const FIRST_SCRUB_MS = 600_000

export class Scrub {
  /** While it is true, no shard is started. The simulation sets it to observe other messages. */
  isPaused = false
  readonly #context: ScrubContext
  readonly #server: SumsServer
  readonly #findings = new ScrubFindings()
  /** Held shards that are scrubbed ahead of their turn. */
  readonly #soon = new Set<number>()
  /** Shards in which a peer has found a difference, until they were compared here. */
  readonly #reported = new Set<number>()
  /** Serializes the round and writer compactions, because a peer keeps one request per node. */
  readonly #mutex = new Semaphore(1)
  /** Opponents that an operator has given up, until they reappear. Peers may still name them. */
  readonly #givenUp = new Set<string>()
  readonly #first: number
  #steps = 0
  #timer: Timer | undefined

  constructor (context: CacheContext, parts: ScrubParts) {
    const { ports, limits, self, timing: { scrubPeriodMs } } = context
    const pace = new ScrubThrottle(ports, limits)
    const contents = new ShardContents(parts.shards, pace)
    let requests = 0
    const nextId = (): string => `${self.incarnation} ${requests++}`
    this.#context = { ...context, ...parts, contents, findings: this.#findings, pace, nextId }
    this.#server = new SumsServer(this.#context)
    this.#first = hash32(self.id, self.incarnation)
    const firstMs = Math.min(scrubPeriodMs / CHECKS_PER_PERIOD, FIRST_SCRUB_MS)
    if (scrubPeriodMs > 0) this.#plan(firstMs)
  }

  /** Answers peers even if the period is 0. @throws whatever SumsServer.answer throws */
  async answer (request: ScrubRequest) {
    if (request.op === 'sums') return await this.#server.answer(request)
    const isTaken = this.#context.timing.scrubPeriodMs > 0 && this.#isHeld(request.shard)
    if (!isTaken) return false
    this.#soon.add(request.shard)
    this.#reported.add(request.shard)
    return true
  }

  /**
   * Scrubs a shard now, before writer compaction copies its entries to all replicas. Never rejects.
   * @returns false while the shard differs. Such a shard is not scrubbed here, as it is rechecked
   *   anyway
   */
  async mayCopy (shard: number): Promise<boolean> {
    const isOn = this.#context.timing.scrubPeriodMs > 0 && !this.isPaused
    if (isOn && !this.#findings.differs(shard)) await this.#check(shard)
    return !this.#findings.differs(shard)
  }

  /**
   * Drops the differences that remain open only because of a node that will not come back.
   * @returns whether there were any
   */
  giveUp (node: string): boolean {
    const { members } = this.#context.membership
    if (members.has(node) || !this.#findings.dropOpponent(node)) return false
    this.#givenUp.add(node)
    return true
  }

  /** Whether a leaving group may have the only correct records. A handover compares no contents. */
  blocksHandOver (group: number): boolean {
    const { topology, held } = this.#context
    const isOfGroup = (shard: number): boolean => topology.groupOf(shard) === group
    // A stray replica is never compared, so it would stay for ever.
    return held.isHandingOver(group) && held.phase(group) !== 'stray' &&
      [...this.#findings.disputed, ...this.#reported].some(isOfGroup)
  }

  /** The child shards of a differing shard block the handover until they have been compared. */
  followSplit (): void {
    const { topology, sources } = this.#context
    sources.followSplit(topology)
    this.#findings.followSplit(topology)
    passToChildren(topology, this.#reported, this.#soon)
  }

  #isHeld (shard: number): boolean {
    const { topology, held } = this.#context
    return topology.includes(shard) && held.has(topology.groupOf(shard))
  }

  #plan (delayMs: number): void {
    const { pace, ports } = this.#context
    if (!pace.isClosed) this.#timer = ports.timers.after(delayMs, () => void this.#step())
  }

  /** Never rejects. */
  async #step (): Promise<void> {
    const { shape: { shards }, timing, ports: { clock }, topology, held, sources } = this.#context
    const stepMs = timing.scrubPeriodMs / shards
    if (this.isPaused) return this.#plan(stepMs)
    const fromMs = clock.monotonicMs()
    const [early] = this.#soon
    if (early !== undefined) await this.#check(early)
    await this.#check(topology.shardAt((this.#first + this.#steps++) % shards))
    if (this.#steps % Math.ceil(shards / CHECKS_PER_PERIOD) === 0) {
      for (const shard of [...this.#findings.shards('differs'), ...this.#reported]) {
        this.#soon.add(shard)
      }
    }
    if (this.#steps % shards === 0 && !this.#context.pace.isClosed) {
      this.#findings.rounds++
      sources.tidy(topology, group => held.has(group))
    }
    this.#plan(Math.max(1, stepMs - (clock.monotonicMs() - fromMs)))
  }

  #check (shard: number): Promise<void> {
    return this.#mutex.run(() => this.#checkNow(shard))
  }

  async #checkNow (shard: number): Promise<void> {
    const { cache, shards, pace, onEvent } = this.#context
    this.#soon.delete(shard)
    if (pace.isClosed) return
    if (!this.#isHeld(shard) || shards.known(shard).size === 0) {
      this.#reported.delete(shard)
      return this.#findings.forget(shard)
    }
    try {
      const outcome = await this.#scrub(shard)
      this.#findings.note(shard, outcome)
      // A report that arrived meanwhile may be about later damage.
      if (outcome !== 'uncompared' && !this.#soon.has(shard)) this.#reported.delete(shard)
    } catch (error) {
      this.#findings.note(shard, 'uncompared')
      if (this.#context.pace.isClosed || isUnreachable(error)) return
      onEvent({ type: 'upkeep-failed', cache, work: 'scrub', error })
    } finally {
      if (this.#context.topology.isParent(shard)) this.followSplit()
    }
  }

  async #scrub (shard: number): Promise<ScrubOutcome> {
    const { self, shape, topology, held, peers, roster, sources } = this.#context
    const group = topology.groupOf(shard)
    // A group whose handover is blocked must find out when its difference is resolved.
    const isKept = held.phase(group) === 'leaving' && this.blocksHandOver(group)
    if (held.phase(group) !== 'ready' && !isKept) return 'uncompared'
    const replicas = peers.inSyncAt(group)
    const comparison = new ShardComparison(this.#context, shard, replicas)
    const confirm = sources.watch(shard)
    const known = this.#findings.opponentsOf(shard)
    let isDiffering: boolean
    try {
      await this.#compare(shard, comparison, replicas)
    } finally {
      isDiffering = this.#noteDifference(shard, comparison, replicas)
    }
    const { differences, voters, isOver, leftOut } = comparison
    const verdicts = [...differences.values()]
    const outvoted = verdicts.flatMap(it => it.verdict === 'peer-outvoted' ? it.nodes : [])
    // A new opponent must learn of the difference too, or it would be forgotten with this node. It
    // is notified only once, because it notifies this node in turn.
    const fresh = this.#findings.opponentsOf(shard).filter(node => !known.includes(node))
    for (const peer of replicas.filter(({ id }) => outvoted.includes(id) || fresh.includes(id))) {
      // If this fails, the peer's own round reaches the shard anyway.
      await this.#context.client.ask(peer, 'outvoted', { shard }).catch(() => {})
    }
    const isRight = isOver && !(isDiffering && this.#findings.opponentsOf(shard).length > 0)
    if (await this.#storeDiffers(shard, isRight) || isDiffering) return 'differs'
    const others = held.owners(group).filter(owner => owner !== self.id)
    // Owners are chosen among the nodes in view, so an offline node is not among them.
    if (others.length + 1 < shape.replicas && roster.absent.length > 0) return 'uncompared'
    if (others.length + replicas.length === 0) return 'same'
    // Replicas that are not owners must vote too, or a copy and its source could count as two
    // independent votes.
    const holding = peers.all().filter(peer => peers.groupAt(peer, group) !== undefined)
    const needed = [...others, ...holding.map(({ id }) => id)]
    if (!isOver || !needed.every(node => voters.has(node))) return 'uncompared'
    // An offline store may have data that all these replicas have lost.
    if (roster.absent.length === 0) confirm(leftOut)
    return leftOut.size > 0 ? 'partly' : 'same'
  }

  /** A cold shard without another replica is only read, which verifies its stored checksums. */
  async #compare (
    shard: number,
    comparison: ShardComparison,
    replicas: readonly NodeIncarnation[]
  ) {
    const { shards, contents } = this.#context
    if (replicas.length > 0) await comparison.run()
    else if (shards.isSpilled(shard)) {
      await contents.sums(shard, { cut: shards.known(shard), buckets: 1, leftOut: new Set() })
    }
  }

  /**
   * Records the result of a comparison. A replica that may be right is not refuted by going
   * offline: its replacement agrees with the node that it copied from, and its writer compaction
   * would overwrite the other replica when that returns.
   * @returns whether the shard differs
   */
  #noteDifference (
    shard: number,
    comparison: ShardComparison,
    replicas: readonly NodeIncarnation[]
  ) {
    const { cache, self, roster, membership: { members }, onEvent } = this.#context
    const { differences, opponents } = comparison
    const named = [...this.#findings.opponentsOf(shard), ...opponents]
    for (const node of this.#givenUp) if (members.has(node)) this.#givenUp.delete(node)
    // A store that counts as lost only by timeout may still come back with the correct records.
    const isUndiscovered = (node: string): boolean =>
      node !== self.id && !members.has(node) && !this.#givenUp.has(node)
    const away = [...new Set(named)]
      .filter(node => isUndiscovered(node) || roster.absent.some(store => store.node === node))
    if (differences.size + away.length === 0) return false
    if (differences.size === 0 && !this.#findings.differs(shard)) {
      const nodes = [self.id, ...away]
      onEvent({ type: 'scrub-differs', cache, shard, verdict: 'no-majority', nodes })
    }
    const mayBeWrong = [...differences.values()].some(it => it.verdict !== 'peer-outvoted')
    const mayBeRight = differences.size === 0
      ? this.#findings.disputed.has(shard)
      : [...differences.values()].some(it => it.verdict !== 'outvoted')
    const present = mayBeWrong ? replicas.map(({ id }) => id) : []
    this.#findings.found(shard, [...new Set([...away, ...present])], mayBeRight)
    return true
  }

  /** @param isRight whether other replicas agree with the shard in memory */
  async #storeDiffers (shard: number, isRight: boolean): Promise<boolean> {
    const { cache, self, shards, contents, onEvent } = this.#context
    const finding = await contents.checkStore(shard)
    if (finding === 'differs') {
      onEvent({ type: 'scrub-differs', cache, shard, verdict: 'store', nodes: [self.id] })
    }
    if (!isRight) return finding === 'differs'
    // A store that cannot be compared is overwritten instead.
    if (finding === 'unknown') shards.compactions.soon(shard)
    if (finding !== 'differs') return false
    const repair = { node: self.id, records: 0, isDeliveredAgain: false }
    await contents.storeAgain(
      shard,
      () => onEvent({ type: 'scrub-repaired', cache, shard, ...repair })
    )
    return false
  }

  /** The scrub section of the cache status. */
  get status () {
    const { timing, limits, topology } = this.#context
    const { rounds, compared } = this.#findings
    const held = (outcome: ScrubOutcome): number[] =>
      this.#findings.shards(outcome).filter(shard => this.#isHeld(shard))
    const differing = held('differs')
    const open = [...this.#findings.disputed, ...this.#reported].map(it => topology.groupOf(it))
    const keptBackGroups = [...new Set(open)].filter(group => this.blocksHandOver(group)).length
    return {
      periodMs: timing.scrubPeriodMs,
      rounds,
      compared,
      partlyComparedShards: held('partly').length,
      uncomparedShards: held('uncompared').length,
      differingShards: differing.length,
      differing: differing.slice(0, limits.maxStatusItems),
      ...keptBackGroups > 0 && { keptBackGroups }
    }
  }

  close (): void {
    this.#context.pace.isClosed = true
    this.#timer?.cancel()
  }
}
