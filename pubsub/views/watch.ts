/**
 * A watch is a consumer without a group (SPEC C31). It commits nothing, so it leaves nothing behind
 * on a node, and no tombstone waits for it.
 */
import { checkKey } from '../../engine/base/values.js'
import { interruptible } from '../../engine/calls/endable.js'
import type { Change } from '../../engine/changes.js'
import { assertKnown } from '../../engine/checks/known.js'
import { describe } from '../../engine/checks/plain.js'
import { ConfigError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { WATCHING } from '../consumer-state/scope.js'
import { consumeChecked } from '../consumer/consume.js'
import { checkOptions, type CheckedOptions, type ConsumedBatch,
  type ConsumeOptions } from '../consumer/options.js'
import type { ConsumerContext } from '../context.js'
import type { VersionAt } from '../cursors/from.js'

export interface WatchOptions extends Pick<ConsumeOptions, 'signal' | 'ratePerSecond'> {
  /**
   * Watches only this record. The replica has to check each change in the key's placement group.
   */
  readonly key?: string
  /** Watches only keys with this prefix. Default: all keys. */
  readonly prefix?: string
  /** `'earliest'` first delivers all existing records. Default: `'latest'`. */
  readonly from?: 'earliest' | 'latest'
}

/** A batch of `watch`. At least one of `changes` and `resets` is not empty. */
export type WatchedBatch<C = Change> = Pick<ConsumedBatch<C>, 'changes' | 'resets'>

const WATCH_OPTIONS: ReadonlySet<string> = new Set<keyof WatchOptions>(['key', 'prefix', 'from', 'signal',
  'ratePerSecond'])

/** @throws the errors of checkOptions */
export function checkWatch (options: WatchOptions, limits: Limits, at: VersionAt): CheckedOptions {
  assertKnown(options, WATCH_OPTIONS, 'watch')
  const { key, prefix, from = 'latest', ...rest } = options
  if (!['earliest', 'latest'].includes(from)) {
    throw new ConfigError(
      `the option from of watch must be 'earliest' or 'latest', got ${describe(from)}`
    )
  }
  if (key !== undefined && prefix !== undefined) {
    throw new ConfigError('watch got both a key and a prefix. Pass only one of them')
  }
  if (prefix !== undefined && typeof prefix !== 'string') {
    throw new TypeError(`prefix must be a string, got ${describe(prefix)}`)
  }
  const start = key === undefined ? prefix : checkKey(key, limits)
  const filter = start === undefined ? {} : { filter: { prefix: start } }
  const checked = checkOptions({ ...rest, ...filter, from, group: 'any' }, limits, at)
  return asWatch(checked, key)
}

/**
 * Turns the options of a consumer into those of a watch.
 * @param key the only key to watch, if any
 */
export function asWatch (options: CheckedOptions, key?: string): CheckedOptions {
  const narrowed = key !== undefined && { onlyKey: key }
  return { ...options, group: WATCHING, member: undefined, ...narrowed }
}

/**
 * The watch starts at once, not with the loop, so that a program can take its snapshot in between.
 * @param closing see consumeChecked
 */
export function watchChanges (
  context: ConsumerContext,
  options: CheckedOptions,
  closing: AbortSignal
): AsyncGenerator<WatchedBatch, void, undefined> {
  const { onlyKey } = options
  const batches = consumeChecked(context, options, closing)
  const first = batches.next()
  first.catch(() => {}) // the error surfaces in the loop
  async function* watched (): AsyncGenerator<WatchedBatch, void, undefined> {
    try {
      for (let next = await first; next.done !== true; next = await batches.next()) {
        if (closing.aborted || options.signal?.aborted === true) return
        await next.value.commit() // sends nothing, but keeps the consumer's stats correct
        const changes = next.value.changes.filter(({ key }) => key === (onlyKey ?? key))
        const { topology } = context.router
        const resets = next.value.resets.filter(shard =>
          onlyKey === undefined || topology.childrenOf(shard).includes(topology.shardOf(onlyKey))
        )
        if (changes.length + resets.length > 0) yield { changes, resets }
      }
    } finally {
      await batches.return()
    }
  }
  return interruptible(returned => {
    returned.addEventListener('abort', () => void batches.return().catch(() => {}))
    return watched()
  })
}
