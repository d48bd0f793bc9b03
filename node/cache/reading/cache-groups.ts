/** The calls of a cache that consume its changes, and those that are about its consumer groups. */
import { CALL_OPTIONS, checkCall, checkCallOptions, NONE,
  type CallOptions } from '../../engine/calls/call.js'
import { assertKnown } from '../../engine/checks/known.js'
import { describe } from '../../engine/checks/plain.js'
import { ConfigError } from '../../engine/errors.js'
import { turnsOf } from '../../engine/turns.js'
import { describeGroup, type DescribedGroup } from '../../pubsub/admin/describe-group.js'
import type { GroupLag } from '../../pubsub/admin/group-lag.js'
import { resetGroup, type ResetOptions } from '../../pubsub/admin/reset-group.js'
import { consumeChecked } from '../../pubsub/consumer/consume.js'
import { checkGroup, checkOptions, type ConsumedBatch,
  type ConsumeOptions } from '../../pubsub/consumer/options.js'
import type { ConsumerContext } from '../../pubsub/context.js'
import { checkFrom, type From } from '../../pubsub/cursors/from.js'
import { checkHandling, type HandleOptions, type Handler,
  type Handling } from '../../pubsub/handling/handle-options.js'
import { HandlerLoop } from '../../pubsub/handling/handling.js'
import { CacheAdmin, type CacheOptions } from './cache-admin.js'
import type { Schema } from './cache-schema.js'

const RESET: ReadonlySet<string> = new Set<keyof ResetOptions>([...CALL_OPTIONS, 'preview'])

export class CacheGroups<S extends Schema = Schema> extends CacheAdmin<S> {
  readonly #readers: ConsumerContext
  readonly #versionAt = (atMs?: number): number => this.dispatcher.versionAt(atMs)

  constructor (options: CacheOptions) {
    super(options)
    this.#readers = options.readers
  }

  /**
   * Reads what changes, from the consumer group's committed position on, as batches:
   *
   *   for await (const batch of cache.consume({ group: 'repricer', ratePerSecond: 1000 })) {
   *     ...
   *     await batch.commit()
   *   }
   *
   * Delivers at least once, and per key never older than before. Leaving the loop ends the
   * consumer, and so does closing the node or client.
   * @throws TypeError, ConfigError at once, on options that cannot work, and FutureVersionError on
   *   a `from` in the future; while reading CursorError on a `from` that is damaged or of another
   *   cache, and other errors that trying again does not mend
   */
  consume (options: ConsumeOptions): AsyncGenerator<ConsumedBatch, void, undefined> {
    this.assertOpen()
    const checked = checkOptions(options, this.#readers.limits, this.#versionAt)
    return consumeChecked(this.#readers, checked, this.closing.signal)
  }

  /**
   * Consumes with a function for each change, and commits what is done. Changes of one key keep
   * their order, also where the function throws: that key is tried again while the others go on.
   *
   *   const handling = cache.handle({ group: 'repricer', concurrency: 16 }, reprice)
   *   await handling.ended
   *
   * @throws as `consume` at once
   */
  handle (options: HandleOptions, handler: Handler): Handling {
    this.assertOpen()
    const [context, [own, rest]] = [this.#readers, checkHandling(options, handler)]
    const consuming = checkOptions(rest, context.limits, this.#versionAt)
    if (consuming.from.kind === 'own') {
      throw new ConfigError('handle gives no cursors to keep: use consume, or resetGroup before')
    }
    if (own.deadLetters === this) {
      throw new ConfigError('deadLetters must be another cache: they would replace the records')
    }
    return new HandlerLoop({ ...own, context, consuming, closing: this.closing.signal, handler })
  }

  /**
   * The members of a consumer group, and how much waits for it. Holders walk through all that
   * waits, so ask now and then. `timeoutMs` is for each question.
   * @returns undefined where there is no such group
   * @throws as `forgetGroup`
   */
  describeGroup (group: string, options: CallOptions = NONE): Promise<DescribedGroup | undefined> {
    this.assertOpen()
    checkGroup(group, this.#readers.limits)
    checkCallOptions(options, 'describeGroup')
    return turnsOf(this.#readers.ports).atEnd(describeGroup(this.#readers, group, options))
  }

  /**
   * Moves a consumer group, or makes one there. End its consumers first. One that is no `member`
   * is not noticed: it goes on where it is, and its commits do not count for a while.
   * @param to as `from` of a consumer
   * @returns what waits for the group there
   * @throws as `forgetGroup`, CursorError, and GroupInUseError while members run. After an error
   *   whose `changed` is not `no`, some shards may have been moved: repeat the call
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
    return turnsOf(this.#readers.ports).atEnd(resetGroup(this.#readers, group, checked, options))
  }
}
