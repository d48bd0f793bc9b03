/**
 * Writes events as JSON lines to standard error. Only this file imports pino.
 *
 *   error   an operator must act: two processes share a name, data is damaged, the disk fails
 *   warn    a problem that is being handled, or its recovery. Investigate if it is frequent
 *   info    nodes and local consumers that come and go
 *   debug   routine events in bursts: phase changes, repairs, compactions, dropped messages
 *   trace   routine events that occur many times a second: store commits
 */
import pino from 'pino'
import { MillpondError } from '../../engine/errors.js'
import type { MillpondEvent } from '../events.js'

export const LOG_LEVELS = ['silent', 'error', 'warn', 'info', 'debug', 'trace'] as const
export type LogLevel = typeof LOG_LEVELS[number]

export interface LoggerOptions {
  readonly level: LogLevel
  /**
   * Fields that are added to every line. `node` in an event names another node, so the name of this
   * process needs a different key.
   */
  readonly facts?: Readonly<Record<string, string>>
  /**
   * Receives the lines. Default: standard error, written synchronously so that a crash loses none.
   */
  readonly stream?: { write(line: string): void }
}

export interface Logger {
  onEvent(event: MillpondEvent): void
  info(facts: Readonly<Record<string, unknown>>, message: string): void
  warn(facts: Readonly<Record<string, unknown>>, message: string): void
  error(facts: Readonly<Record<string, unknown>>, message: string): void
}

export function createLogger ({ level, facts = {}, stream }: LoggerOptions): Logger {
  const log = pino({
    level,
    base: facts,
    timestamp: pino.stdTimeFunctions.isoTime,
    formatters: { level: name => ({ level: name }) },
    serializers: { error: serializeError }
  }, stream ?? pino.destination({ dest: 2, sync: true }))
  return {
    onEvent (event) {
      const severity = levelOf(event)
      const { type, ...rest } = event
      if (log.isLevelEnabled(severity)) ignoreWriteErrors(() => log[severity](rest, type))
    },
    info: (more, message) => ignoreWriteErrors(() => log.info(more, message)),
    warn: (more, message) => ignoreWriteErrors(() => log.warn(more, message)),
    error: (more, message) => ignoreWriteErrors(() => log.error(more, message))
  }
}

/**
 * Omits the stack of a retryable error. During an outage it adds nothing, and would bury the
 * message once a second.
 */
function serializeError (error: Error): object {
  const serialized = pino.stdSerializers.err(error)
  if (!(error instanceof MillpondError) || !error.retryable) return serialized
  return { ...serialized, stack: undefined }
}

/** The log's disk may be full. That must not prevent an orderly shutdown. */
function ignoreWriteErrors (write: () => void): void {
  try {
    write()
  } catch {
    // There is nowhere left to report this.
  }
}

export function levelOf (event: MillpondEvent): Exclude<LogLevel, 'silent'> {
  switch (event.type) {
    case 'data-lost':
    case 'drain-ended':
    case 'name-taken':
    case 'name-lost':
    case 'own-incarnation':
    case 'config-conflict':
    case 'shard-damaged':
    case 'tombstones-damaged':
    case 'store-damaged':
    case 'scrub-differs':
    case 'cold-work-failed':
    case 'handler-failed':
    case 'store-commit-failed':
    case 'newer-release':
      return 'error'
    case 'update-refused':
    case 'clock-ahead':
    case 'field-kind-conflict':
    case 'shard-reset':
    case 'shard-large':
    case 'store-slow':
    case 'message-refused':
    case 'repair-failed':
    case 'region-failed':
    case 'region-link':
    case 'upkeep-failed':
    case 'connection-problem':
    case 'waiting-for-nats':
    case 'waiting-for-nodes':
    case 'write-failed':
    case 'timing-differs':
    case 'clock-differs':
    case 'consumer-behind':
    case 'consumer-unheld':
    case 'commit-failed':
    case 'commit-fenced':
    // Recoveries are warnings too, so that a log which shows a problem also shows its end.
    case 'connection':
    case 'subscription-allowed':
    case 'timing-agrees':
    case 'clock-agrees':
    case 'consumer-held':
    case 'scrub-repaired':
    case 'store-recovered':
      return 'warn'
    case 'cache-created':
    case 'cache-dropped':
    case 'store-deleted':
    case 'place-changed':
    case 'replicas-changed':
    case 'shards-changed':
      return 'info'
    case 'member-left':
      return event.why === 'silent' ? 'warn' : 'info'
    case 'consumer-retrying':
      return event.code === 'GROUP_PAUSED' ? 'info' : 'warn'
    case 'handler-threw':
      return event.outcome === 'retry' ? 'info' : 'warn'
    case 'consumer-reset':
      return event.why === 'patience' ? 'warn' : 'info'
    case 'consumer-ended':
      return event.why === 'error' ? 'warn' : 'info'
    case 'member-joined':
    case 'consumer-started':
    case 'consumer-assigned':
    case 'consumer-group-expired':
      return 'info'
    case 'group-phase':
    case 'gap-repaired':
    case 'digest-repaired':
    case 'compacted':
    case 'tombstones-collected':
    case 'operations-compacted':
    case 'entries-taken-over':
    case 'era-closed':
    case 'incarnations-retired':
    case 'hint-dropped':
    case 'confirmation-dropped':
      return 'debug'
    case 'store-committed':
    case 'shard-spilled':
    case 'shard-hydrated':
      return 'trace'
  }
}
