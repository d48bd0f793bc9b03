/**
 * A member's heartbeats to its coordinator. The coordinator is the first node by rendezvous hashing
 * on the group's name, or the next node while that one does not answer.
 *
 * - A heartbeat never waits for an earlier one, and a reply is ignored if a later heartbeat has
 *   been answered.
 * - A member without a coordinator keeps reading, because two readers are better than none.
 */
import { NameTakenError, UnavailableError } from '../../engine/errors.js'
import type { Timer } from '../../engine/ports.js'
import { coordinatorTimeoutMs, memberHeartbeatMs } from '../../engine/timing.js'
import { rankFor } from '../../replication/membership/rank-history.js'
import type { Router } from '../../replication/membership/router.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import type { MemberShare, Terms } from '../consumer-state/share.js'
import type { Assignment, Claims, NodeTime, SliceTerm,
  ReplayedLetter } from '../groups/member-protocol.js'
import { isRetryable } from '../requests/ask/request-client.js'
import type { CheckedMember } from './member-options.js'

/** The nodes in view, in the order in which they coordinate a group. */
export function coordinatorsOf ({ cache, nodes }: Router, consumerGroup: string): string[] {
  return rankFor(cache, consumerGroup, nodes)
}

/** One version of a member's claims. */
interface SentClaims {
  readonly version: number
  readonly held: Terms
  /** The coordinator and the remaining claims, as a string for comparison. */
  readonly rest: string
  /** Whether the coordinator has received this version. */
  isKnown: boolean
}

export class MemberHeartbeats {
  /**
   * Called with an error that ends the consumer, even while the program is not asking for a batch.
   */
  onFailure: ((error: unknown) => void) | undefined
  /** Called with each dead letter that the member should replay. */
  onReplay: ((key: string, letter: ReplayedLetter) => void) | undefined
  /** Random for each member. It is also the first half of the incarnation. */
  readonly id: number
  readonly #incarnation: string
  readonly #beganMs: number
  #sequence = 0
  #answered = 0
  #members = 0
  #timer: Timer | undefined
  /** The current coordinator, and since when it has not answered. */
  #coordinator: { readonly node: string, silentSinceMs: number | undefined } | undefined
  /** Nodes that are skipped until they answer again, and when each was last probed. */
  readonly #avoided = new Map<string, number>()
  /**
   * By node: when it started, and a lower bound on how far its monotonic clock is ahead of ours.
   */
  readonly #clocks = new Map<string, NodeTime>()
  #claims: SentClaims | undefined
  #isStopped = false
  #failure: { readonly error: unknown } | undefined

  /** @param onChange called when the share has become stable, and when the member has failed */
  constructor (
    private readonly scope: ConsumerScope,
    private readonly share: MemberShare,
    private readonly options: CheckedMember,
    private readonly onChange: () => void
  ) {
    const { random, clock } = scope.context.ports
    this.#beganMs = clock.monotonicMs()
    this.id = random.uint32()
    this.#incarnation = [this.id, random.uint32()].map(word => word.toString(36)).join('-')
  }

  get name (): string {
    return this.options.name ?? this.#incarnation
  }

  /** @throws the error of a heartbeat that a retry would not fix */
  assertNotFailed (): void {
    if (this.#failure !== undefined) throw this.#failure.error
  }

  /**
   * Sends a heartbeat now, and keeps sending until `leave`, because the program may work on after
   * the consumer has ended.
   */
  beat (): void {
    this.#heartbeatAfter(memberHeartbeatMs(this.scope.context.pace(), true))
    if (this.#timer !== undefined) void this.#send(false)
  }

  #heartbeatAfter (waitMs: number): void {
    const { timers } = this.scope.context.ports
    this.#timer?.cancel()
    if (this.#isStopped) return
    this.#timer = timers.after(waitMs, () => this.beat())
  }

  /** Stops all heartbeats, including the last one that `leave` would send. */
  stop (): void {
    this.#isStopped = true
    this.#timer?.cancel()
    this.#timer = undefined
  }

  /**
   * Sends the last heartbeat without waiting. If it is lost, the coordinator notices the absence a
   * little later.
   */
  leave (): void {
    if (this.#isStopped) return
    this.stop()
    if (this.#sequence > 0) void this.#send(true)
  }

  async #send (isLast: boolean): Promise<void> {
    const { context: { router, requests, pace, ports }, consumerGroup, report, ending } = this.scope
    const sequence = ++this.#sequence
    try {
      const { heartbeatMs, failureTimeoutMs } = pace()
      const node = this.#choose()
      const [sentMs, clock] = [ports.clock.monotonicMs(), this.#clocks.get(node)]
      const sentAt: NodeTime | null = clock === undefined ? null : [clock[0], clock[1] + sentMs]
      const claims: Claims = {
        near: router.groupsNear(this.options),
        holds: [...this.share.held],
        fenced: this.share.fenced
      }
      const sent = this.#sentAs(`${node} ${claims.near.join()} ${claims.fenced.join()}`)
      // The last heartbeat is never repeated, so it must not rely on claims that the node may not
      // have.
      const isAsBefore = sent.isKnown && !isLast
      const beat = {
        name: this.name,
        life: this.#incarnation,
        ageMs: Math.floor(sentMs - this.#beganMs),
        sentAt,
        sequence,
        heartbeatMs,
        failureTimeoutMs,
        awayMs: this.options.awayMs,
        handOverMs: this.options.handOverMs,
        isExclusive: this.scope.hasFixedCursors,
        claimsVersion: sent.version,
        ...!isAsBefore && { claims },
        members: this.#members,
        ...this.options.deadLetters !== undefined && { deadLetters: this.options.deadLetters },
        isLast
      }
      const request = { cache: router.cache, shape: router.topology.shape, consumerGroup, beat }
      const call = requests.begin({ timeoutMs: Math.ceil(failureTimeoutMs) })
      const answer = await requests.ask(node, 'beat', request, call)
      this.#avoided.delete(node)
      for (const replay of answer.replays ?? []) this.onReplay?.(...replay)
      const isNewClock = this.#noteClock(node, answer.now, sentMs)
      if (sequence < this.#answered || node !== this.#coordinator?.node || this.#isStopped) return
      this.#answered = sequence
      this.#coordinator.silentSinceMs = undefined
      const wasKnown = sent.isKnown
      sent.isKnown = answer.state !== 'undated'
      if (sent.isKnown) this.#take(answer, claims.holds)
      else if (isNewClock || wasKnown) this.beat()
    } catch (error) {
      if (ending.aborted) return
      if (isRetryable(error)) return report.retrying(error, [])
      this.#failure ??= { error }
      this.onFailure?.(error)
      this.onChange()
    }
  }

  #sentAs (rest: string): SentClaims {
    const [last, { held }] = [this.#claims, this.share]
    if (last?.held === held && last.rest === rest) return last
    return this.#claims = { version: this.#sequence, held, rest, isKnown: false }
  }

  /**
   * Updates the estimate of the node's clock. A slow reply is imprecise, so it can only raise the
   * estimate.
   * @returns whether the node is new or has restarted
   */
  #noteClock (node: string, [beganMs, theirMs]: NodeTime, askedMs: number): boolean {
    const { ports: { clock }, pace, router } = this.scope.context
    const [nowMs, [knownMs, aheadMs] = []] = [clock.monotonicMs(), this.#clocks.get(node)]
    const isNew = knownMs !== beganMs
    const leastMs = isNew || nowMs - askedMs < pace().heartbeatMs ? -Infinity : aheadMs as number
    for (const id of isNew ? this.#clocks.keys() : []) {
      if (!router.nodes.includes(id)) this.#clocks.delete(id)
    }
    this.#clocks.set(node, [beganMs, Math.max(leastMs, theirMs - nowMs)])
    return isNew
  }

  #take ({ slices, taken = [], members, state }: Assignment, claimed: SliceTerm[]): void {
    const { share, scope: { consumerGroup, context } } = this
    for (const [slice, later] of taken) share.lose(slice, later)
    if (state === 'replaced') {
      throw new NameTakenError(
        `another member of consumer group ${JSON.stringify(consumerGroup)} has started under ` +
          `the name ${JSON.stringify(this.name)}. Give each process its own name`
      )
    }
    this.#members = members
    const isTaken = share.assigned(slices ?? claimed)
    const wasStable = share.isStable
    share.isStable = state === 'stable' && isTaken
    if (!share.isStable) this.#heartbeatAfter(memberHeartbeatMs(context.pace(), false))
    else if (!wasStable) this.onChange()
  }

  /** @throws UnavailableError if no node is in view */
  #choose (): string {
    const { context: { router, pace, ports: { clock } }, consumerGroup } = this.scope
    const nowMs = clock.monotonicMs()
    const { node: last = '', silentSinceMs = nowMs } = this.#coordinator ?? {}
    // Count unanswered heartbeats as well as time, because a paused process has not really waited.
    const isSilent = nowMs - silentSinceMs >= coordinatorTimeoutMs(pace()) &&
      this.#sequence - this.#answered > 2
    if (isSilent) this.#avoided.set(last, -Infinity)
    const nodes = coordinatorsOf(router, consumerGroup)
    if (nodes.every(node => this.#avoided.has(node))) this.#avoided.clear()
    for (const [node, askedMs] of this.#avoided) {
      if (!nodes.includes(node)) this.#avoided.delete(node)
      else if (nowMs - askedMs >= memberHeartbeatMs(pace(), true)) this.#probe(node, nowMs)
    }
    const node = nodes.find(each => !this.#avoided.has(each))
    if (node === undefined) {
      throw new UnavailableError(
        `no node that runs ${router.cache} is reachable to assign shards to this consumer. ` +
          (router.isCutOff ? 'Check the connection to NATS' : 'Check that the nodes are running')
      )
    }
    this.#coordinator = { node, silentSinceMs: node === last && !isSilent ? silentSinceMs : nowMs }
    return node
  }

  /** Checks whether an avoided node answers again. The other members may never have left it. */
  #probe (node: string, nowMs: number): void {
    const { context: { router: { cache }, requests, pace }, consumerGroup, ending } = this.scope
    const call = requests.begin({ timeoutMs: Math.ceil(pace().failureTimeoutMs), signal: ending })
    this.#avoided.set(node, nowMs)
    requests.ask(node, 'members', { cache, consumerGroup }, call).then(
      () => this.#avoided.delete(node),
      () => {}
    )
  }
}
