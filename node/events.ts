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
