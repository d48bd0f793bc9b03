/**
 * The events of a node or client, as one union for logs, metrics and other listeners. If the
 * program has no listener, failed writes, lost data and long waits become process warnings
 * (`process.on('warning')`).
 */
import { messageOf, messageWithCauses } from '../engine/base/thrown.js'
import { MillpondError } from '../engine/errors.js'
import { limits, type Limits } from '../engine/limits.js'
import type { PubsubEvent } from '../pubsub/events.js'
import type { ReplicationEvent } from '../replication/events.js'
import type { PersisterEvent } from '../storage/write-behind.js'

export type MillpondEvent =
  | ReplicationEvent
  | PubsubEvent
  | PersisterEvent & { readonly cache: string }
  /** A write to the file of this cache has waited for the disk for more than a second. */
  | { readonly type: 'store-slow', readonly cache: string }
  /** This node has begun to run a cache that was created, or has stopped one that was dropped. */
  | { readonly type: 'cache-created', readonly cache: string }
  | { readonly type: 'cache-dropped', readonly cache: string }
  /** This node has deleted its store of a cache that was dropped, now or earlier. */
  | { readonly type: 'store-deleted', readonly cache: string }
  /** The connection to NATS was lost or restored. The first connection is not reported. */
  | {
    readonly type: 'connection',
    readonly connected: boolean,
    /** With NATS, the server that was lost or reached. */
    readonly server?: string,
    /** With NATS, why the connection was lost. */
    readonly reason?: string
  }
  /** A starting node has not reached a NATS server yet. Repeated while it waits. */
  | { readonly type: 'waiting-for-nats', readonly forMs: number, readonly reason: string }
  /** A connection problem that no call reports, such as a denied permission or a failed login. */
  | { readonly type: 'connection-problem', readonly error: unknown }
  /** The server now accepts a subscription that it had refused for a missing permission. */
  | { readonly type: 'subscription-allowed', readonly subject: string }
  /** A write failed after its call had returned, whether or not its promise is awaited. */
  | {
    readonly type: 'write-failed',
    readonly cache: string,
    readonly key: string,
    readonly error: unknown
  }

export type OnMillpondEvent = (event: MillpondEvent) => void

type LossEvent = Extract<MillpondEvent, { type: 'write-failed' | 'drain-ended' | 'data-lost' }>

export function warn (message: string): void {
  process.emitWarning(message, 'MillpondWarning')
}

/**
 * The listener for a program that has none. It warns of the first failed write of each code and
 * cache, the first loss of a store, an unfinished handover, a handler that keeps failing, and a
 * wait for NATS or for other nodes.
 * @param emit replaces the process warning in tests
 */
export function warningListener (
  { maxFailureCodes }: Pick<Limits, 'maxFailureCodes'>,
  emit: (message: string) => void = warn
): OnMillpondEvent {
  const codes = new Set<string>()
  /** Two for each cache that the node runs. */
  const losses = new Set<string>()
  let hasWarnedOfRetries = false
  let hasWarnedOfWait = false
  return event => {
    if (event.type === 'write-failed') {
      const code = event.error instanceof MillpondError ? event.error.code : ''
      const kind = `${event.cache} ${code}`
      if (codes.has(kind) || codes.size >= maxFailureCodes) return
      codes.add(kind)
      emit(warningOf(event))
    } else if (event.type === 'drain-ended' || event.type === 'data-lost') {
      const kind = `${event.cache} ${event.type}`
      if (losses.has(kind)) return
      losses.add(kind)
      emit(warningOf(event))
    } else if (event.type === 'waiting-for-nodes') {
      emit(event.reason)
    } else if (event.type === 'waiting-for-nats' && !hasWarnedOfWait) {
      hasWarnedOfWait = true
      emit(`this node is waiting for NATS: ${event.reason}`)
    } else if (event.type === 'handler-threw' && !hasWarnedOfRetries) {
      if (event.outcome !== 'retry' || event.attempt < limits.handlerAttempts) return
      hasWarnedOfRetries = true
      emit(
        `the handler of group ${event.consumerGroup} keeps failing for ` +
          `${JSON.stringify(event.key)}, and is retried: ${messageWithCauses(event.error)}. To ` +
          'see further failures, pass onEvent'
      )
    }
  }
}

function warningOf (event: LossEvent): string {
  const { cache } = event
  if (event.type === 'write-failed') {
    const write = `a write of ${JSON.stringify(event.key)} in cache ${cache}`
    return `${write} failed: ${messageOf(event.error)}. Further failures of this kind are not ` +
      'reported. To see them, await the writes or flush(), or pass onEvent'
  }
  if (event.type === 'drain-ended') {
    return 'this node is closing before other nodes have all its data of cache ' +
      `${cache}. The rest is only in its data directory, or is lost if it has none`
  }
  return `cache ${cache} continues without the stores of ${event.nodes.join(', ')}, so writes ` +
    'that only they had are lost. To see further losses, pass onEvent'
}
