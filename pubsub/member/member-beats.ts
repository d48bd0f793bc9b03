/**
 * The beats of a member to its coordinator (ADR 62). That is the first node by rendezvous hashing
 * on the name of the group, or the next one while that does not answer.
 *
 *   invariants   a beat waits for no earlier one, and only the answer to a later one counts
 *                a member without a coordinator reads on: two readers are better than none
 */
import { NameTakenError, UnavailableError } from '../../engine/errors.js'
import type { Timer } from '../../engine/ports.js'
import { coordinatorPatienceMs, memberBeatMs } from '../../engine/timing.js'
import { rank } from '../../replication/membership/placement.js'
import type { Router } from '../../replication/membership/router.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import type { MemberShare } from '../consumer-state/share.js'
import type { Assignment } from '../groups/member-protocol.js'
import { mayBeAnswered } from '../requests/ask/request-client.js'
import type { CheckedMember } from './member-options.js'

/** The nodes in view, in the order in which they coordinate a group. */
export function coordinatorsOf ({ cache, nodes }: Router, consumerGroup: string): string[] {
  return rank(`${cache}/${consumerGroup}`, 0, nodes.map(id => ({ id })))
}

export class MemberBeats {
  readonly #life: string
  readonly #beganMs: number
  #sequence = 0
  #answered = 0
  #members = 0
  #timer: Timer | undefined
  /** The node that is asked, and since when it has not answered. */
  #coordinator: { readonly node: string, silentSinceMs: number | undefined } | undefined
  /** Nodes that are passed over until they answer, and whether one is being asked. */
  readonly #avoided = new Map<string, boolean>()
  #hasLeft = false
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
    this.#life = [random.uint32(), random.uint32()].map(word => word.toString(36)).join('-')
  }

  get name (): string {
    return this.options.name ?? this.#life
  }

  /** @throws the error that ended the beats: trying again does not mend it */
  assertGoing (): void {
    if (this.#failure !== undefined) throw this.#failure.error
  }

  /** Beats now, and goes on until `stop`. */
  beat (): void {
    this.#beatAfter(memberBeatMs(this.scope.context.pace(), true))
    if (this.#timer !== undefined) void this.#send(false)
  }

  #beatAfter (waitMs: number): void {
    const { context: { ports: { timers } }, ending } = this.scope
    this.stop()
    if (ending.aborted || this.#failure !== undefined) return
    this.#timer = timers.after(waitMs, () => this.beat())
  }

  stop (): void {
    this.#timer?.cancel()
    this.#timer = undefined
  }

  /** Nothing waits for the answer: where the beat is lost, the member is missed a little later. */
  leave (): void {
    if (!this.#hasLeft && this.#sequence > 0) void this.#send(true)
    this.#hasLeft = true
  }

  async #send (isLast: boolean): Promise<void> {
    const { context: { router, requests, pace, ports }, consumerGroup, report, ending } = this.scope
    const sequence = ++this.#sequence
    try {
      const { heartbeatMs, failureTimeoutMs } = pace()
      const node = this.#choose()
      const beat = {
        name: this.name,
        life: this.#life,
        ageMs: Math.floor(ports.clock.monotonicMs() - this.#beganMs),
        sequence,
        heartbeatMs,
        failureTimeoutMs,
        awayMs: this.options.awayMs,
        near: router.groupsNear(this.options),
        holds: [...this.share.held],
        fenced: this.share.fenced,
        members: this.#members,
        isLast
      }
      const request = { cache: router.cache, shape: router.topology.shape, consumerGroup, beat }
      const call = requests.begin({ timeoutMs: Math.ceil(failureTimeoutMs) })
      const answer = await requests.ask(node, 'beat', request, call)
      if (sequence < this.#answered || node !== this.#coordinator?.node || ending.aborted) return
      this.#answered = sequence
      this.#coordinator.silentSinceMs = undefined
      this.#take(answer)
    } catch (error) {
      if (ending.aborted) return
      if (mayBeAnswered(error)) return report.goesOnAfter(error, [])
      this.#failure ??= { error }
      this.onNews()
    }
  }

  #take ({ slices, members, state }: Assignment): void {
    const { share, scope: { consumerGroup, context } } = this
    if (state === 'replaced') {
      throw new NameTakenError(
        `another member of consumer group ${JSON.stringify(consumerGroup)} has begun under the ` +
          `name ${JSON.stringify(this.name)}: give each process a name of its own`
      )
    }
    this.#members = members
    const isTaken = share.assigned(slices)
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
    if (isSilent) this.#avoided.set(last, false)
    const nodes = coordinatorsOf(router, consumerGroup)
    if (nodes.every(node => this.#avoided.has(node))) this.#avoided.clear()
    for (const [node, isAsked] of this.#avoided) {
      if (!nodes.includes(node)) this.#avoided.delete(node)
      else if (!isAsked) this.#probe(node)
    }
    const node = nodes.find(each => !this.#avoided.has(each))
    if (node === undefined) {
      throw new UnavailableError(`no node that runs ${router.cache} is there to assign its shards`)
    }
    this.#coordinator = { node, silentSinceMs: node === last && !isSilent ? silentSinceMs : nowMs }
    return node
  }

  /** The other members may never have left that node. */
  #probe (node: string): void {
    const { context: { router: { cache }, requests, pace }, consumerGroup, ending } = this.scope
    const call = requests.begin({ timeoutMs: Math.ceil(pace().heartbeatMs), signal: ending })
    this.#avoided.set(node, true)
    requests.ask(node, 'members', { cache, consumerGroup }, call).then(
      () => this.#avoided.delete(node),
      () => this.#avoided.has(node) && this.#avoided.set(node, false)
    )
  }
}
