/**
 * Bounds how long `consume --until-idle` waits for a cluster that cannot answer (SPEC I4). The
 * library waits forever if no node can report the group's position (SPEC C8), but a script must
 * end.
 *
 * After symptoms of an outage have lasted for a fifth of the timeout, a warning is printed. After
 * the whole timeout, the command gives up. A batch resets this, and so does a whole timeout without
 * symptoms.
 *
 * - Only symptoms count. A low rate, a long seek or a slow reader is not an outage.
 * - The command never gives up sooner than --until-idle.
 */
import { messageOf } from '../../engine/base/thrown.js'
import { limits } from '../../engine/limits.js'
import { intervals, outageTimeoutMs } from '../../engine/timing.js'
import type { Cache } from '../../node/cache/cache.js'
import type { MillpondClient } from '../../node/client.js'
import type { MillpondEvent } from '../../node/events.js'
import { health } from '../../node/observe/health.js'
import { CommandError, EXIT } from '../failure.js'

interface OutageSymptom {
  readonly words: string
  readonly atMs: number
}

export class OutageWatch {
  readonly #client: MillpondClient
  readonly #idleMs: number
  readonly #givenUp = new AbortController()
  #timer: NodeJS.Timeout | undefined
  #sinceMs: number | undefined
  #hasWarned = false
  #failure: CommandError | undefined

  constructor (client: MillpondClient, idleMs: number) {
    this.#client = client
    this.#idleMs = idleMs
  }

  /** Aborted when the wait is given up. */
  get signal (): AbortSignal {
    return this.#givenUp.signal
  }

  /** Call this when the command begins to wait for a batch. */
  begin (): void {
    const begunMs = performance.now()
    this.#sinceMs = undefined
    this.#hasWarned = false
    this.#timer = setInterval(() => this.#check(begunMs), intervals.outageLookMs)
  }

  /** Call this when a batch arrives, or the command ends. */
  end (): void {
    clearInterval(this.#timer)
  }

  /** @throws CommandError with status 1 if the wait was given up */
  assertNotGivenUp (): void {
    if (this.#failure !== undefined) throw this.#failure
  }

  #check (begunMs: number): void {
    const [symptom, timeoutMs] = [this.#lastSymptom(), outageTimeoutMs(this.#client.timing)]
    if (symptom === undefined || symptom.atMs < Math.max(begunMs, performance.now() - timeoutMs)) {
      this.#sinceMs = undefined
      return
    }
    const forMs = symptom.atMs - (this.#sinceMs ??= symptom.atMs)
    if (forMs >= timeoutMs / 5 && !this.#hasWarned) {
      this.#hasWarned = true
      process.stderr.write(`millpond: waiting for the cluster: ${symptom.words}\n`)
    }
    if (forMs < Math.max(timeoutMs, this.#idleMs)) return
    const after = `gave up after ${Math.round(forMs / 1000)} s, and changes may be unread`
    this.#failure = new CommandError(EXIT.no, `${after}: ${symptom.words}`)
    this.#givenUp.abort()
  }

  #lastSymptom (): OutageSymptom | undefined {
    const [nowMs, { reason }] = [performance.now(), health(this.#client)]
    if (reason !== undefined) return { words: reason, atMs: nowMs }
    const error = this.#client.consumers[0]?.lastError ?? undefined
    return error && { words: error.message, atMs: nowMs - error.agoMs }
  }
}

/**
 * Decides whether a consumer that ended as idle has really read everything. The library also ends
 * as idle if it is cut off and receives no hints.
 */
export class IdleEndCheck {
  /** Why a consumer that has ended by itself may not have all changes. */
  unread: string | undefined
  /**
   * Whether the last answer was slow and no further round followed, so a stall may have hidden
   * changes.
   */
  isInDoubt = false
  #rounds = 0
  #isIdle = false
  #wasCutOff = false
  #wasHeldUp = false
  #isConnected = true
  #isHeld = true
  #lastError = 'no replica of some shards answers'

  constructor (private readonly nowMs = (): number => performance.now()) {}

  onEvent (event: MillpondEvent): void {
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
   * Call this after each consumer ends. A connection may be dead without having been reported as
   * lost, so it is probed with requests. Hints are lost while the connection is down, and arrive
   * too late if it delayed the first probe. In both cases another consumer has to run, up to
   * limits.maxUntilIdleRounds.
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
      // Never twice in a row: on a slow link the first probe always queues behind the consumer's
      // traffic.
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
