/**
 * `millpond consume`: prints the changes of a consumer group as NDJSON, at the pace of their
 * reader. A batch that was not committed is delivered again in the next run.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { fstatSync, fsync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { OutputError } from '../../connectors/files/io.js'
import { retry } from '../../engine/async/backoff.js'
import { messageOf } from '../../engine/base/thrown.js'
import { ConfigError, MillpondError } from '../../engine/errors.js'
import type { Pace } from '../../engine/timing.js'
import type { Cache } from '../../node/cache/cache.js'
import type { MillpondClient } from '../../node/client.js'
import type { MillpondEvent } from '../../node/events.js'
import type { MetricsServer } from '../../node/observe/metrics-server.js'
import { health } from '../../node/observe/metrics.js'
import { attemptCommit } from '../../pubsub/consumer/consumer.js'
import { COMMIT_RETRY_MS } from '../../pubsub/consumer/member.js'
import type { ConsumedBatch } from '../../pubsub/consumer/options.js'
import type { WatchedBatch } from '../../pubsub/consumer/watch.js'
import { atRate, suppressing, withClient, type CacheFlags,
  type SuppressionFlags } from '../client.js'
import { CommandError, EXIT } from '../failure.js'
import { notInFuture } from '../flags.js'
import { observe, type ObservationFlags } from '../observation.js'
import { LineWriter, printChanges } from '../output.js'
import { beginPrinting, SLOW_READER_MS, type Printing } from '../terminal.js'

/*
 * Where a batch is sent, and whether it may then be committed. A commit asserts that the changes
 * were processed. A pipe cannot confirm that, because it accepts lines that its reader may never
 * read.
 */

interface OutputFlags {
  /** A shell command that gets each batch on its standard input. */
  readonly exec?: string
  /**
   * Whether to commit batches once standard output has accepted them. Default: yes, unless it is a
   * pipe.
   */
  readonly commit?: boolean
}

interface ConsumeOutput {
  /** Whether a batch that was delivered is to be committed. */
  readonly commits: boolean
  /** @returns false if the reader has exited */
  deliver: (batch: WatchedBatch) => Promise<boolean>
}

function consumeOutput (
  { exec, commit }: OutputFlags,
  { lines: stdout, signal }: Printing
): ConsumeOutput {
  // An unset shell variable gives an empty command, which would succeed and commit every batch
  // unread.
  if (exec?.trim() === '') throw new ConfigError('--exec is empty: give a command')
  if (exec !== undefined) {
    return {
      commits: commit ?? true,
      deliver: batch => execute(exec, batch, signal)
    }
  }
  const target = fstatSync(process.stdout.fd)
  const commits = commit ?? (target.isFile() || target.isCharacterDevice())
  let mustWarn = !commits && commit === undefined
  return {
    commits,
    async deliver (batch) {
      if (mustWarn && batch.changes.length > 0) {
        mustWarn = false
        process.stderr.write(
          'millpond: nothing is committed, because there is no way to know what the reader ' +
            'of a pipe has processed. Use --exec <command>, or give --commit or --no-commit\n'
        )
      }
      if (!await printChanges(batch, stdout)) return false
      if (commits && target.isFile() && batch.changes.length > 0) await syncStdout()
      return true
    }
  }
}

async function syncStdout (): Promise<void> {
  await promisify(fsync)(process.stdout.fd).catch((error: unknown) => {
    throw new OutputError(`writing the output failed: ${messageOf(error)}`, error)
  })
}

/**
 * @returns false if the command was killed because it kept running after `stop`
 * @throws CommandError if the command fails by itself
 */
async function execute (command: string, batch: WatchedBatch, stop: AbortSignal): Promise<boolean> {
  if (batch.changes.length + batch.resets.length === 0) return true
  if (stop.aborted) return false
  const child = spawn(command, { shell: true, stdio: ['pipe', 'inherit', 'inherit'] })
  const endSoon = (): void => void setTimeout(() => child.kill(), SLOW_READER_MS).unref()
  stop.addEventListener('abort', endSoon)
  const [[status, signal]] = await Promise.all([
    once(child, 'exit') as Promise<[number | null, string | null]>,
    printChanges(batch, new LineWriter(child.stdin)).finally(() => child.stdin.end())
  ]).finally(() => stop.removeEventListener('abort', endSoon))
  if (child.killed) return false
  if (status === 0) return true
  throw new CommandError(
    EXIT.no,
    `the command of --exec ended with ${signal ?? `status ${status}`}. Its batch is not ` +
      'committed, and is delivered again in the next run'
  )
}

/*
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

interface OutageSymptom {
  readonly words: string
  readonly atMs: number
}

/**
 * How long `consume --until-idle` waits through an outage, which is enough for a node to restart.
 * It is longer than behindTimeoutMs, which restarts with each consumer.
 */
function outageTimeoutMs ({ failureTimeoutMs }: Pace): number {
  return Math.max(10_000, failureTimeoutMs * 10)
}

/** How often `consume --until-idle` checks for signs of an outage (outageTimeoutMs). */
const OUTAGE_CHECK_MS = 250

class OutageWatch {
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
    this.#timer = setInterval(() => this.#check(begunMs), OUTAGE_CHECK_MS)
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
 * Consumers of one `consume --until-idle`. Each lost connection takes another one, and a link
 * that is lost more often than once in the idle time would keep a script waiting for ever.
 */
export const MAX_UNTIL_IDLE_ROUNDS = 5
/**
 * A link counts as having stalled if a reply takes this much longer than the next one. Less is
 * noise.
 */
export const STALLED_REPLY_MS = 100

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
   * MAX_UNTIL_IDLE_ROUNDS.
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
      const isHeldUp = await answerMs() - await answerMs() > STALLED_REPLY_MS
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
    if (++this.#rounds < MAX_UNTIL_IDLE_ROUNDS) return true
    this.unread =
      `the connection to NATS was lost or stalled in each of ${this.#rounds} attempts. Run ` +
      'the command again, perhaps with a shorter --until-idle'
    return false
  }
}

export interface ConsumeFlags extends CacheFlags, ObservationFlags, OutputFlags, SuppressionFlags {
  readonly group: string
  readonly from?: 'earliest' | 'latest' | number
  readonly member?: string | true
  readonly prefix?: string
  readonly rate?: number
  readonly untilIdle?: number
}

export async function runConsume (flags: ConsumeFlags): Promise<number> {
  const printing = beginPrinting()
  let isEnding = false
  const { onEvent, measured, serve } = observe(flags, { cluster: flags.cluster }, () => isEnding)
  const endCheck = new IdleEndCheck()
  let server: MetricsServer | undefined
  try {
    server = await serve()
    if (server !== undefined) process.stderr.write(`millpond: metrics at ${server.url}\n`)
    await withClient(flags, async client => {
      const [output, { signal }] = [consumeOutput(flags, printing), printing]
      try {
        do await notInFuture('--from', flags.from, () => deliverAll(client, flags, output, signal))
        while (await endCheck.needsAnother(client.cache(flags.cache), signal))
      } finally {
        isEnding = true
      }
    }, {
      ...measured,
      onEvent: event => {
        endCheck.onEvent(event)
        onEvent(event)
      }
    })
  } finally {
    printing.end()
    await server?.close()
  }
  if (endCheck.unread !== undefined) {
    throw new CommandError(EXIT.no, `changes may be unread: ${endCheck.unread}`)
  }
  if (endCheck.isInDoubt) {
    process.stderr.write(
      'millpond: the connection to NATS was slow in both final checks, so the last changes ' +
        'may be left for the next run\n'
    )
  }
  return EXIT.ok
}

/** How long `consume --until-idle` tries to commit while no replica answers. */
function commitTimeoutMs ({ failureTimeoutMs }: Pace): number {
  return Math.max(10_000, failureTimeoutMs * 3)
}

async function deliverAll (
  client: MillpondClient,
  { cache, group, from = 'earliest', member, prefix, rate, untilIdle, ...flags }: ConsumeFlags,
  output: ConsumeOutput,
  signal: AbortSignal
): Promise<void> {
  const outage = untilIdle === undefined ? undefined : new OutageWatch(client, untilIdle)
  // A job has to end, but a service waits through an outage.
  const timeoutMs = untilIdle === undefined ? Infinity : commitTimeoutMs(client.timing)
  const batches = client.cache(cache).consume({
    group,
    from,
    ...typeof member === 'string' && { member: { name: member } },
    ...prefix === undefined ? {} : { filter: { prefix } },
    signal: outage === undefined ? signal : AbortSignal.any([signal, outage.signal]),
    ...atRate(rate),
    ...suppressing(flags),
    ...untilIdle === undefined ? {} : { stopWhenIdleMs: untilIdle }
  })
  try {
    outage?.begin()
    for await (const batch of batches) {
      outage?.end()
      if (!await output.deliver(batch)) return
      if (output.commits) await commitWithin(batch, timeoutMs, signal)
      outage?.begin()
    }
  } finally {
    outage?.end()
  }
  outage?.assertNotGivenUp()
}

/**
 * Commits a batch, and retries for about `timeoutMs`, because a shard may have no responsive
 * replica while nodes come and go. Once the signal is aborted, a failed commit is not retried.
 * @throws what the last attempt threw
 */
export async function commitWithin (
  batch: Pick<ConsumedBatch, 'commit'>,
  timeoutMs: number,
  signal: AbortSignal
): Promise<void> {
  const deadlineMs = performance.now() + timeoutMs
  const isTemporary = (error: unknown): boolean =>
    error instanceof MillpondError && error.retryable && performance.now() < deadlineMs
  await retry(() => attemptCommit(batch), {
    mayRetry: error => isTemporary(error) && !signal.aborted,
    pause: () => sleep(COMMIT_RETRY_MS)
  }).catch((error: unknown) => {
    // If only the signal has ended the retries, the batch will simply be delivered again.
    if (!isTemporary(error)) throw error
  })
}
