/** Consuming changes, and managing consumer groups. */
import { CALL_OPTIONS, checkCall, checkCallOptions, NONE,
  type CallOptions } from '../../../engine/calls/call.js'
import { interruptible } from '../../../engine/calls/endable.js'
import { assertKnown } from '../../../engine/checks/known.js'
import { describe } from '../../../engine/checks/plain.js'
import { ConfigError } from '../../../engine/errors.js'
import { intervals } from '../../../engine/timing.js'
import { timeSlicerOf } from '../../../engine/turns.js'
import { describeGroup, type DescribedGroup } from '../../../pubsub/admin/describe-group.js'
import type { GroupLag } from '../../../pubsub/admin/group-lag.js'
import { monitorGroups, type MonitoredGroup,
  type MonitorOptions } from '../../../pubsub/admin/monitor-groups.js'
import { pauseGroup } from '../../../pubsub/admin/pause-group.js'
import { resetGroup, type ResetOptions } from '../../../pubsub/admin/reset-group.js'
import { consumeChecked } from '../../../pubsub/consumer/consume.js'
import { tracedHandler } from '../../../pubsub/consumer/delivery-spans.js'
import { checkGroup, checkOptions, type CheckedOptions,
  type ConsumeOptions } from '../../../pubsub/consumer/options.js'
import type { ConsumerContext } from '../../../pubsub/context.js'
import { checkFrom, type From } from '../../../pubsub/cursors/from.js'
import { checkHandling, type HandleOptions, type Handler,
  type Handling } from '../../../pubsub/handling/handle-options.js'
import { HandlerLoop } from '../../../pubsub/handling/handling.js'
import { CacheAdmin, type CacheOptions } from '../cache-admin.js'
import type { Schema } from '../cache-schema.js'
import type { BatchOf, HandlerOf } from './change-types.js'
import { consumerPartsOf } from './consumer-parts.js'

const RESET: ReadonlySet<string> = new Set<keyof ResetOptions>([...CALL_OPTIONS, 'preview'])
const MONITOR: ReadonlySet<string> = new Set<keyof MonitorOptions>([...CALL_OPTIONS, 'groups',
  'everyMs'])

export class CacheGroups<S extends Schema = Schema> extends CacheAdmin<S> {
  readonly #readers: ConsumerContext
  readonly #kinds: CacheOptions['kinds']
  readonly #versionAt = (atMs?: number): () => number => this.beginningAt(atMs)

  constructor (options: CacheOptions) {
    super(options)
    this.#readers = options.readers
    this.#kinds = options.kinds
    consumerPartsOf.set(this, {
      ports: this.#readers.ports,
      readers: this.#readers,
      closing: this.closing.signal,
      check: given => this.#checked(given),
      consume: checked => consumeChecked(this.#readers, checked, this.closing.signal)
    })
  }

  #checked (options: ConsumeOptions): CheckedOptions {
    this.assertOpen()
    const checked = checkOptions(options, this.#readers.limits, this.#versionAt)
    if (checked.filter?.where !== undefined) this.#kinds.assertWhere(checked.filter.where)
    return checked
  }

  /**
   * Yields batches of changed records, starting at the consumer group's committed position:
   *
   * ```ts
   * for await (const batch of cache.consume({ group: 'repricer', ratePerSecond: 1000 })) {
   *   ...
   *   await batch.commit()
   * }
   * ```
   *
   * Delivery is at least once, and a key is never delivered in an older state than before. Leaving
   * the loop ends the consumer, and so does closing the node or client.
   * @throws at once: TypeError or ConfigError for invalid options, and FutureVersionError for a
   *   `from` in the future. While reading: CursorError for a `from` that is damaged or belongs to
   *   another cache, and other errors that a retry cannot fix
   */
  consume (options: ConsumeOptions): AsyncGenerator<BatchOf<S>, void, undefined> {
    const batches = consumeChecked(this.#readers, this.#checked(options), this.closing.signal)
    return batches as AsyncGenerator<BatchOf<S>, void, undefined>
  }

  /**
   * Calls a function for each change, and commits the changes that are done. The changes of one key
   * stay in order. If the function throws, that key is retried while the others continue.
   *
   * ```ts
   * const handling = cache.handle({ group: 'repricer', concurrency: 16 }, reprice)
   * await handling.ended
   * ```
   *
   * @throws the errors that `consume` throws at once
   */
  handle (options: HandleOptions, given: HandlerOf<S>): Handling {
    this.assertOpen()
    const handler = given as Handler
    const context = this.#readers
    const [own, rest] = checkHandling(options, handler, context.limits)
    const consuming = this.#checked(rest)
    if (consuming.from.kind === 'own') {
      throw new ConfigError(
        'handle does not accept cursors in `from`. Use consume, or call resetGroup first'
      )
    }
    if (own.deadLetters === this) {
      throw new ConfigError(
        'deadLetters is the cache being consumed, so dead letters would overwrite its ' +
          'records. Use another cache'
      )
    }
    const traced = { handler: tracedHandler(context, consuming.group, handler) }
    return new HandlerLoop({ ...own, context, consuming, closing: this.closing.signal, ...traced })
  }

  /**
   * Returns the members and the lag of a consumer group. The nodes go through all unread records to
   * count the lag, so do not call it often. `timeoutMs` applies to each request.
   * @returns undefined if there is no such group
   * @throws the errors of `forgetGroup`
   */
  describeGroup (group: string, options: CallOptions = NONE): Promise<DescribedGroup | undefined> {
    this.assertOpen()
    checkGroup(group, this.#readers.limits)
    checkCallOptions(options, 'describeGroup')
    return timeSlicerOf(this.#readers.ports).atEnd(describeGroup(this.#readers, group, options))
  }

  /**
   * Moves a consumer group to a position, and creates the group if needed. Stop its consumers
   * first.
   * @param to a position, as in `from` of `consume`
   * @returns the lag of the group at that position
   * @throws the errors of `forgetGroup`; CursorError; GroupInUseError while members run. If the
   *   error's `changed` is not 'no', some shards may have been moved, so repeat the call
   */
  resetGroup (group: string, to: From, options: ResetOptions = NONE): Promise<GroupLag> {
    this.assertOpen()
    checkGroup(group, this.#readers.limits)
    assertKnown(options, RESET, 'resetGroup')
    checkCall(options)
    const { preview = false } = options
    if (typeof preview !== 'boolean') {
      throw new TypeError(`preview must be true or false, got ${describe(preview)}`)
    }
    const checked = checkFrom(to, this.#versionAt, 'to')
    return timeSlicerOf(this.#readers.ports).atEnd(resetGroup(this.#readers, group, checked, options))
  }

  /**
   * Stops deliveries to a consumer group until `resumeGroup`. Batches that were already read can
   * still be processed and committed. The pause is stored and replicated, and `forgetGroup` ends
   * it.
   * @returns whether the group has committed cursors. If not, nothing is paused; `resetGroup`
   *   creates cursors
   * @throws the errors of `forgetGroup`
   */
  pauseGroup (group: string, options: CallOptions = NONE): Promise<boolean> {
    return this.#setPaused(group, true, options)
  }

  /** Ends the pause of a consumer group. Returns and throws as `pauseGroup` does. */
  resumeGroup (group: string, options: CallOptions = NONE): Promise<boolean> {
    return this.#setPaused(group, false, options)
  }

  #setPaused (consumerGroup: string, isPaused: boolean, options: CallOptions): Promise<boolean> {
    this.assertOpen()
    checkGroup(consumerGroup, this.#readers.limits)
    checkCallOptions(options, isPaused ? 'pauseGroup' : 'resumeGroup')
    const request = { consumerGroup, isPaused, version: this.dispatcher.versionAt() }
    return timeSlicerOf(this.#readers.ports).atEnd(pauseGroup(this.#readers, request, options))
  }

  /**
   * Yields a description of the consumer groups at once and then repeatedly, with the trend of
   * their lag. Aborting the signal or closing the node or client ends the loop.
   * @throws TypeError, ConfigError at once; while reading, the errors of `describeGroup`
   */
  monitorGroups (options: MonitorOptions = {}): AsyncGenerator<MonitoredGroup[], void, undefined> {
    this.assertOpen()
    assertKnown(options, MONITOR, 'monitorGroups')
    checkCall(options)
    const { groups, everyMs = intervals.monitorMs, signal } = options
    if (groups !== undefined && !Array.isArray(groups)) {
      throw new TypeError(`groups must be an array of names, got ${describe(groups)}`)
    }
    for (const group of groups ?? []) checkGroup(group, this.#readers.limits)
    if (!Number.isSafeInteger(everyMs) || everyMs < 1) {
      throw new ConfigError(`everyMs must be an integer from 1 up, got ${describe(everyMs)}`)
    }
    const checked = { ...options, everyMs, ...groups && { groups: [...new Set<string>(groups)] } }
    const ends = [this.closing.signal, ...signal ? [signal] : []]
    return interruptible(returned => monitorGroups(this.#readers, checked, [...ends, returned]))
  }
}
