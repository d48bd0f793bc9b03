/**
 * The beats of a member to its coordinator. That is the first node by rendezvous hashing on the
 * name of the group, or the next one while that does not answer.
 *
 *   invariants   a beat waits for no earlier one, and only the answer to a later one counts
 *                a member without a coordinator reads on: two readers are better than none
 */
import { NameTakenError, UnavailableError } from '../../engine/errors.js'
import type { Timer } from '../../engine/ports.js'
import { coordinatorPatienceMs, memberBeatMs } from '../../engine/timing.js'
import { rankFor } from '../../replication/membership/rank-history.js'
import type { Router } from '../../replication/membership/router.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import type { MemberShare, Terms } from '../consumer-state/share.js'
import type { Assignment, Claims, NodeTime, SliceTerm,
  ReplayedLetter } from '../groups/member-protocol.js'
import { mayBeAnswered } from '../requests/ask/request-client.js'
import type { CheckedMember } from './member-options.js'

/** The nodes in view, in the order in which they coordinate a group. */
export function coordinatorsOf ({ cache, nodes }: Router, consumerGroup: string): string[] {
  return rankFor(cache, consumerGroup, nodes)
}

/** One version of a member's claims. */
interface SentClaims {
  readonly version: number
  readonly held: Terms
  /** The coordinator and the other claims, as a text to compare. */
  readonly rest: string
  /** Whether the coordinator has them. */
  isKnown: boolean
}

export class MemberBeats {
  /** Hears of an error that ends the consumer, also while the program asks for no batch. */
  onFailure: ((error: unknown) => void) | undefined
  /** Is given each dead letter that the member is to replay. */
  onReplay: ((key: string, letter: ReplayedLetter) => void) | undefined
  /** Drawn for this member, as the first half of `life` is. */
  readonly id: number
  readonly #life: string
  readonly #beganMs: number
  #sequence = 0
  #answered = 0
  #members = 0
  #timer: Timer | undefined
  /** The node that is asked, and since when it has not answered. */
  #coordinator: { readonly node: string, silentSinceMs: number | undefined } | undefined
  /** Nodes that are passed over until they answer, and when each was last asked. */
  readonly #avoided = new Map<string, number>()
  /** By node: when it began, and by how much its monotonic clock is ahead, at least. */
  readonly #clocks = new Map<string, NodeTime>()
  #claims: SentClaims | undefined
  #isStopped = false
  #failure: { readonly error: unknown } | undefined

  /** @param onNews is called when the share has become stable, and when the member has failed */
  constructor (
    private readonly scope: ConsumerScope,
    private readonly share: MemberShare,
    private readonly options: CheckedMember,
    private readonly onNews: () => void
  ) {
    const { random, clock } = scope.context.ports
    this.#beganMs = clock.monotonicMs()
    this.id = random.uint32()
    this.#life = [this.id, random.uint32()].map(word => word.toString(36)).join('-')
  }

  get name (): string {
    return this.options.name ?? this.#life
  }

  /** @throws the error of a beat that a retry would not fix */
  assertGoing (): void {
    if (this.#failure !== undefined) throw this.#failure.error
  }

  /** Beats now, and goes on until `leave`: its program may work on after the consumer's end. */
  beat (): void {
    this.#beatAfter(memberBeatMs(this.scope.context.pace(), true))
    if (this.#timer !== undefined) void this.#send(false)
  }

  #beatAfter (waitMs: number): void {
    const { timers } = this.scope.context.ports
    this.#timer?.cancel()
    if (this.#isStopped) return
    this.#timer = timers.after(waitMs, () => this.beat())
  }

  /** Sends no more beats, not even that of `leave`. */
  stop (): void {
    this.#isStopped = true
    this.#timer?.cancel()
    this.#timer = undefined
  }

  /** Nothing waits for the answer: where the beat is lost, the member is missed a little later. */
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
      // The last beat gets no answer, so it must not depend on what the node has.
      const isAsBefore = sent.isKnown && !isLast
      const beat = {
        name: this.name,
        life: this.#life,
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
      if (mayBeAnswered(error)) return report.goesOnAfter(error, [])
      this.#failure ??= { error }
      this.onFailure?.(error)
      this.onNews()
    }
  }

  #sentAs (rest: string): SentClaims {
    const [last, { held }] = [this.#claims, this.share]
    if (last?.held === held && last.rest === rest) return last
    return this.#claims = { version: this.#sequence, held, rest, isKnown: false }
  }

  /** An answer that was slow tells too little, so it only moves a known clock on. */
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
    if (!share.isStable) this.#beatAfter(memberBeatMs(context.pace(), false))
    else if (!wasStable) this.onNews()
  }

  /** @throws UnavailableError where no node is in view */
  #choose (): string {
    const { context: { router, pace, ports: { clock } }, consumerGroup } = this.scope
    const nowMs = clock.monotonicMs()
    const { node: last = '', silentSinceMs = nowMs } = this.#coordinator ?? {}
    // By beats too: a process that stood still has not waited for anything.
    const isSilent = nowMs - silentSinceMs >= coordinatorPatienceMs(pace()) &&
      this.#sequence - this.#answered > 2
    if (isSilent) this.#avoided.set(last, -Infinity)
    const nodes = coordinatorsOf(router, consumerGroup)
    if (nodes.every(node => this.#avoided.has(node))) this.#avoided.clear()
    for (const [node, askedMs] of this.#avoided) {
      if (!nodes.includes(node)) this.#avoided.delete(node)
      else if (nowMs - askedMs >= memberBeatMs(pace(), true)) this.#probe(node, nowMs)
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

  /** The other members may never have left that node. */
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
