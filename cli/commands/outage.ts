/**
 * Bounds the wait of `consume --until-idle` for a cluster that cannot answer (SPEC I4). The library
 * waits for ever where no node can say where the group was (SPEC C8), and a script must not.
 *
 *   well --a sign--> troubled --a fifth of the patience--> told --the patience--> given up
 *     '-- a batch, or no sign for as long as the patience --'
 *
 *   invariants   only signs count: a slow rate, a long seek and a slow reader are no outage
 *                the patience is never shorter than --until-idle
 */
import { messageOf } from '../../engine/base/thrown.js'
import { limits } from '../../engine/limits.js'
import { intervals, outagePatienceMs } from '../../engine/timing.js'
import type { Cache } from '../../node/cache/cache.js'
import type { MillpondClient } from '../../node/client.js'
import type { MillpondEvent } from '../../node/events.js'
import { health } from '../../node/observe/health.js'
import { CommandError, EXIT } from '../failure.js'

interface OutageSign {
  readonly words: string
  readonly atMs: number
}

export class Outage {
  readonly #client: MillpondClient
  readonly #idleMs: number
  readonly #givenUp = new AbortController()
  #timer: NodeJS.Timeout | undefined
  #sinceMs: number | undefined
  #isTold = false
  #failure: CommandError | undefined

  constructor (client: MillpondClient, idleMs: number) {
    this.#client = client
    this.#idleMs = idleMs
  }

  /** Aborted when the wait is given up. */
  get signal (): AbortSignal {
    return this.#givenUp.signal
  }

  /** The command begins to wait for a batch. */
  begin (): void {
    const begunMs = performance.now()
    this.#sinceMs = undefined
    this.#isTold = false
    this.#timer = setInterval(() => this.#look(begunMs), intervals.outageLookMs)
  }

  /** The command has a batch, or ends. */
  end (): void {
    clearInterval(this.#timer)
  }

  /** @throws CommandError of status 1 where the wait was given up */
  assertOutlasted (): void {
    if (this.#failure !== undefined) throw this.#failure
  }

  #look (begunMs: number): void {
    const [sign, patienceMs] = [this.#lastSign(), outagePatienceMs(this.#client.timing)]
    if (sign === undefined || sign.atMs < Math.max(begunMs, performance.now() - patienceMs)) {
      this.#sinceMs = undefined
      return
    }
    const forMs = sign.atMs - (this.#sinceMs ??= sign.atMs)
    if (forMs >= patienceMs / 5 && !this.#isTold) {
      this.#isTold = true
      process.stderr.write(`millpond: waiting for the cluster: ${sign.words}\n`)
    }
    if (forMs < Math.max(patienceMs, this.#idleMs)) return
    const after = `gave up after ${Math.round(forMs / 1000)} s, and changes may be unread`
    this.#failure = new CommandError(EXIT.no, `${after}: ${sign.words}`)
    this.#givenUp.abort()
  }

  #lastSign (): OutageSign | undefined {
    const [nowMs, { reason }] = [performance.now(), health(this.#client)]
    if (reason !== undefined) return { words: reason, atMs: nowMs }
    const error = this.#client.consumers[0]?.lastError ?? undefined
    return error && { words: error.message, atMs: nowMs - error.agoMs }
  }
}

/** The library ends as idle also where it is cut off, and cannot hear of changes. */
export class EndOfConsumer {
  /** Why a consumer that has ended by itself may not have all changes. */
  unread: string | undefined
  /** Its last answer was slow, and no round followed: a stall may have hidden changes. */
  isInDoubt = false
  #rounds = 0
  #isIdle = false
  #wasCutOff = false
  #wasHeldUp = false
  #isConnected = true
  #isHeld = true
  #lastError = 'no replica of some shards answers'

  constructor (private readonly nowMs = (): number => performance.now()) {}

  hear (event: MillpondEvent): void {
    if (event.type === 'connection') this.#isConnected = event.connected
    this.#wasCutOff ||= !this.#isConnected
    if (event.type === 'consumer-unheld') this.#isHeld = false
    if (event.type === 'consumer-held') this.#isHeld = true
    if (event.type === 'consumer-retrying') this.#lastError = messageOf(event.error)
    if (event.type === 'consumer-ended') this.#isIdle = event.why === 'idle'
    if (event.type !== 'consumer-ended' || (event.why !== 'idle' && event.why !== 'stalled')) return
    if (!this.#isConnected) this.unread = 'not connected to NATS'
    else if (!this.#isHeld) this.unread = 'part of the cache has no reachable replica'
    else if (event.why === 'stalled') this.unread = this.#lastError
  }

  /**
   * Call it behind each consumer. A link may be silent without being known for lost, so questions
   * have to be answered. Hints are lost while a link is away, and come too late over one that has
   * held the first question up. Both take a new consumer, up to limits.maxUntilIdleRounds.
   */
  async needsAnother (cache: Pick<Cache, 'has'>, signal: AbortSignal): Promise<boolean> {
    this.isInDoubt = false
    if (!this.#isIdle || this.unread !== undefined) return false
    const answerMs = async (): Promise<number> => {
      const askedMs = this.nowMs()
      await cache.has('any key', { signal })
      return this.nowMs() - askedMs
    }
    try {
      const isHeldUp = await answerMs() - await answerMs() > intervals.heldUpAnswerMs
      // Not twice in a row: on a narrow link each first question waits behind its consumer.
      this.isInDoubt = isHeldUp && this.#wasHeldUp
      this.#wasHeldUp = isHeldUp && !this.#wasHeldUp
      this.#wasCutOff ||= this.#wasHeldUp
    } catch (error) {
      if (!signal.aborted) this.unread = messageOf(error)
    }
    const wasCutOff = this.#wasCutOff
    this.#wasCutOff = this.#isIdle = false
    if (!wasCutOff || this.unread !== undefined || signal.aborted) return false
    if (++this.#rounds < limits.maxUntilIdleRounds) return true
    this.unread =
      `the connection to NATS was lost or stalled in each of ${this.#rounds} attempts. Run ` +
      'the command again, perhaps with a shorter --until-idle'
    return false
  }
}
