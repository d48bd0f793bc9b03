/** Everything a node or client reports: one union, for logs, metrics and other listeners. */
import type { ReplicationEvent } from '../replication/events.js'
import type { PubsubEvent } from '../pubsub/events.js'
import type { PersisterEvent } from '../storage/write-behind/persister.js'

export type MillpondEvent =
  | ReplicationEvent
  | PubsubEvent
  | PersisterEvent & { readonly cache: string }
  /** A write to the file of this cache has waited for the disk for more than a second. */
  | { readonly type: 'store-slow', readonly cache: string }
  /** The connection to the servers was lost, or is there again. The first one is not reported. */
  | {
    readonly type: 'connection',
    readonly connected: boolean,
    /** Over NATS: the server that was lost, or reached. */
    readonly server?: string,
    /** Over NATS: how the connection was lost, in words. */
    readonly reason?: string
  }
  /** A node that starts has reached no server yet. It repeats this while it waits. */
  | { readonly type: 'waiting-for-nats', readonly forMs: number, readonly reason: string }
  /** A trouble of the connection that no call reports: a refused permission, a failed login. */
  | { readonly type: 'connection-problem', readonly error: unknown }
  /** The server takes a subscription again that it had refused for a missing permission. */
  | { readonly type: 'subscription-allowed', readonly subject: string }
  /** A write failed after its call had returned, whether or not its promise is awaited. */
  | {
    readonly type: 'write-failed',
    readonly cache: string,
    readonly key: string,
    readonly error: unknown
  }

export type OnMillpondEvent = (event: MillpondEvent) => void
