/** The public types of `handle`: its options, and what it returns. */
import type { Fields } from '../../engine/base/values.js'
import type { Change } from '../../engine/changes.js'
import { describe } from '../../engine/checks/plain.js'
import { ConfigError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { intervals } from '../../engine/timing.js'
import type { ConsumeOptions } from '../consumer/options.js'

/** Handles one change. The change is done when the function returns or its promise resolves. */
export type Handler<C = Change> = (
  change: C,
  /**
   * `attempt` counts from 1. `signal` is aborted if handling stops without a drain, or if this
   * member loses the shard during the call. The key is then delivered again.
   */
  call: { readonly attempt: number, readonly signal: AbortSignal }
) => unknown

/**
 * Where dead letters are written. Any cache will do. The dashboard can list and replay them if the
 * object has `name`, `replace` and `delete`.
 */
export interface DeadLetters {
  replace(key: string, fields: Fields): Promise<unknown>
  /** The name of a cache in the same cluster. */
  readonly name?: string
  delete?(key: string, options: { readonly at: number }): Promise<unknown>
}

export interface HandleOptions extends Omit<ConsumeOptions, 'tellsCaughtUp' | 'from'> {
  /** As in `consume`, but without cursors, because `handle` exposes none for you to store. */
  readonly from?: 'earliest' | 'latest' | Date | number
  /**
   * The most handler calls at a time, from 1 to 10,000. Calls for one key never overlap. Default:
   * 1.
   */
  readonly concurrency?: number
  /**
   * The most calls for a key that keeps failing, from 1 to 10,000. After that the key goes to
   * `deadLetters`. Without `deadLetters`, handling stops and `ended` rejects with the handler's
   * error. Default: no limit, but 5 with `deadLetters`, during a drain, and for an error whose
   * `retryable` is false.
   */
  readonly attempts?: number
  /**
   * The pause after a key's first failure, in milliseconds. It doubles up to 30 s. Default: 100.
   */
  readonly backoffMs?: number
  /**
   * A cache that receives each key whose attempts are used up, as `{ reason, attempts, cache,
   * group, deleted, record }`. `changedOnly` is added if the filter has it. `record` is left out if
   * it is too large or too deeply nested for a field. Give each group its own cache, and not the
   * one that it reads.
   *
   * While several keys fail and no call succeeds, Millpond assumes that your target is down. It
   * then retries keys beyond `attempts`, unless `attempts` is 1 or the error's `retryable` is
   * false.
   */
  readonly deadLetters?: DeadLetters
  /**
   * Called with the shards that are read again from the start, like `resets` of a batch. It is
   * awaited after all earlier changes and before all later ones. With neither this nor `knownKeys`,
   * handling stops with DeletesMissedError if deletes may have been missed.
   */
  readonly onReset?: (shards: readonly number[]) => unknown
}

export interface Handling {
  /** Starts no more handler calls until `resume`. The member keeps its shards. */
  pause(): void
  resume(): void
  /**
   * Stops reading, handles and commits what was already read, and ends. It does not wait out an
   * outage of your target (see `attempts`). A handler may call it, but must not await it.
   * @returns `ended`
   */
  drain(): Promise<void>
  /**
   * Resolves when no handler is running any more after a drain, `stopWhenIdleMs`, an abort of
   * `signal`, or the close of the node or client. Rejects with the error that stopped the handling.
   * Unfinished changes are delivered again.
   */
  readonly ended: Promise<void>
}

export type CheckedHandling =
  & Required<Pick<HandleOptions, 'concurrency' | 'backoffMs'>>
  & { readonly onReset: HandleOptions['onReset'] }
  & { readonly attempts: number | undefined, readonly deadLetters: DeadLetters | undefined }

/**
 * @returns the options of the handling itself, and those of its consumer
 * @throws TypeError, ConfigError
 */
export function checkHandling (
  options: HandleOptions,
  handler: Handler,
  { maxHandlerCalls }: Limits
): [CheckedHandling, ConsumeOptions] {
  if (typeof options !== 'object' || (options as unknown) === null) {
    throw new TypeError(
      `the first argument of handle must be options such as { group }, got ${describe(options)}`
    )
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
