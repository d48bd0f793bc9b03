/** The options of `handle`, and what it returns: the public side of handling changes. */
import type { Fields } from '../../engine/base/values.js'
import type { Change } from '../../engine/changes.js'
import { describe } from '../../engine/checks/plain.js'
import { ConfigError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { intervals } from '../../engine/timing.js'
import type { ConsumeOptions } from '../consumer/options.js'

/** A change counts as done when this returns, or its promise resolves. */
export type Handler<C = Change> = (
  change: C,
  /**
   * `attempt` counts from 1. `signal` is aborted when the handling stops without a drain, and when
   * a member loses the shard during the call. The key is then delivered again.
   */
  call: { readonly attempt: number, readonly signal: AbortSignal }
) => unknown

/** Any cache is one. The dashboard lists and replays letters if this has all three. */
export interface DeadLetters {
  replace(key: string, fields: Fields): Promise<unknown>
  /** Of a cache in the same cluster. */
  readonly name?: string
  delete?(key: string, options: { readonly at: number }): Promise<unknown>
}

export interface HandleOptions extends Omit<ConsumeOptions, 'tellsCaughtUp' | 'from'> {
  /** As of `consume`, but no cursors: a handling has none to give. */
  readonly from?: 'earliest' | 'latest' | Date | number
  /** Calls of the handler at a time, 1 to 10,000. Never two for one key. Default 1. */
  readonly concurrency?: number
  /**
   * Calls for a key that fails each time, 1 to 10,000. After them it goes to `deadLetters`, or else
   * the handling stops, and `ended` rejects with the handler's error. Default: no limit; but 5 with
   * `deadLetters`, during a drain, and for an error whose `retryable` is false.
   */
  readonly attempts?: number
  /** The pause after the first failure of a key. It doubles, up to 30 s. Default 100. */
  readonly backoffMs?: number
  /**
   * Takes a key whose attempts are used up: `{ reason, attempts, cache, group, deleted, record }`,
   * with `changedOnly` where the filter has that, and without a record that is too large or deep
   * for a field. Give each group another cache than the one it reads.
   * While several keys fail and no call succeeds, the target is taken to be down: keys are then
   * retried beyond `attempts`, unless that is 1 or their error's `retryable` is false.
   */
  readonly deadLetters?: DeadLetters
  /**
   * As `resets` of a batch. It is awaited after all earlier changes, and before all later ones.
   * Without it or `knownKeys`, a handling that may have missed deletes stops with
   * DeletesMissedError.
   */
  readonly onReset?: (shards: readonly number[]) => unknown
}

export interface Handling {
  /** No further call of the handler begins. A member keeps its shards. */
  pause(): void
  resume(): void
  /**
   * Reads no more, finishes what was read, commits that, and ends. It does not wait for the end
   * of an outage: see `attempts`. A handler may call it, but must not await it.
   * @returns `ended`
   */
  drain(): Promise<void>
  /**
   * Resolves after a drain, `stopWhenIdleMs`, the `signal`, or the close of the node or client,
   * once no handler runs. Rejects with the error that stopped it; what was not done comes again.
   */
  readonly ended: Promise<void>
}

export type CheckedHandling =
  & Required<Pick<HandleOptions, 'concurrency' | 'backoffMs'>>
  & { readonly onReset: HandleOptions['onReset'] }
  & { readonly attempts: number | undefined, readonly deadLetters: DeadLetters | undefined }

/** @returns its own options, and those of its consumer. @throws TypeError, ConfigError */
export function checkHandling (
  options: HandleOptions,
  handler: Handler,
  { maxHandlerCalls }: Limits
): [CheckedHandling, ConsumeOptions] {
  if (typeof options !== 'object' || (options as unknown) === null) {
    throw new TypeError(`handle takes options such as { group } first, got ${describe(options)}`)
  }
  const {
    concurrency = 1,
    attempts,
    backoffMs = 100,
    deadLetters,
    onReset,
    ...rest
  } = options
  for (const [name, given] of Object.entries({
    'the handler': handler,
    ...onReset !== undefined && { onReset }
  })) {
    if (typeof given === 'function') continue
    throw new TypeError(`${name} must be a function, got ${describe(given)}`)
  }
  if (
    deadLetters !== undefined &&
      typeof (deadLetters as DeadLetters | null)?.replace !== 'function' ||
    typeof deadLetters === 'string'
  ) {
    throw new TypeError(`deadLetters must be a cache, got ${describe(deadLetters)}`)
  }
  const ranges = [['concurrency', concurrency, maxHandlerCalls], ['attempts', attempts,
    maxHandlerCalls], ['backoffMs', backoffMs, intervals.maxHandlerBackoffMs]] as const
  for (const [name, given, most] of ranges) {
    if (given === undefined) continue
    if (Number.isInteger(given) && given >= 1 && given <= most) continue
    throw new ConfigError(`${name} must be an integer from 1 to ${most}, got ${describe(given)}`)
  }
  return [{ concurrency, attempts, backoffMs, deadLetters, onReset }, rest]
}
