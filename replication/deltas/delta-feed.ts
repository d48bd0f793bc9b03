/**
 * Subscribes to the batches that peers send to this node, and passes them to the inbox. One
 * subscription serves all placement groups of the cache, because senders learn from this node's
 * heartbeats which groups it holds (outbox.ts). A batch that was published before its sender knew
 * that is detected and fetched like a lost one.
 */
import * as v from '../../engine/checks/schema.js'
import type { CacheContext } from '../contexts.js'
import type { CachePeers } from '../groups/cache-peers.js'
import { tokenFromEnd } from '../messages/subjects.js'
import type { Subscription } from '../transport/transport.js'
import type { Inbox } from './inbox.js'
import { DeltaMessage } from './outbox.js'

/** Is notified of lost batches, and requests them again. */
export interface LossListener {
  /** @param isWaitedFor whether a writer waits until this node has the last one */
  missing(peer: string, group: number, isWaitedFor: boolean): void
  /** Called if that writer has been waiting for long. */
  overdue(peer: string, group: number): void
}

export interface DeltaFeedParts {
  readonly peers: CachePeers
  readonly inbox: Inbox
  readonly repairs: LossListener
}

export class DeltaFeed {
  readonly #context: CacheContext
  readonly #parts: DeltaFeedParts
  #subscription: Subscription
  #isHeartbeatDue = false

  constructor (context: CacheContext, parts: DeltaFeedParts) {
    this.#context = context
    this.#parts = parts
    this.#subscription = this.#subscribe()
  }

  #subscribe (): Subscription {
    const { cache, self, messenger, subjects } = this.#context
    return messenger.on(
      subjects.deltasTo(cache, self.id),
      'deltas',
      (value, subject) => this.#receive(tokenFromEnd(subject, 1), value)
    )
  }

  /** Resubscribes under this node's new name. */
  renamed (): void {
    this.#subscription.close()
    this.#subscription = this.#subscribe()
  }

  /**
   * Call this when this node takes a placement group. It sends a heartbeat at once, so that peers
   * send the group's deltas while it is being fetched. Groups that are taken together share one
   * heartbeat.
   */
  groupTaken (): void {
    if (this.#isHeartbeatDue) return
    this.#isHeartbeatDue = true
    const { membership, subjects, onEvent } = this.#context
    Promise.resolve().then(() => {
      this.#isHeartbeatDue = false
      membership.heartbeatNow()
    }).catch((error: unknown) => {
      onEvent({ type: 'handler-failed', subject: subjects.heartbeats, error })
    })
  }

  #receive (node: string, value: unknown): void {
    const { peers, inbox, repairs } = this.#parts
    // The config of a node that is not a member yet is unknown, and it may map keys to other
    // shards. Its heartbeat will show which of its batches were missed.
    if (!peers.has(node)) return
    const parsed = v.safeParse(DeltaMessage, value)
    if (!parsed.success) {
      const subject = `deltas of ${node}`
      return this.#context.onEvent({ type: 'message-refused', subject, reason: 'shape' })
    }
    for (const [group, batch] of parsed.output) {
      const received = inbox.receive(node, group, batch)
      if (received === 'overdue') repairs.overdue(node, group)
      if (received !== 'whole') repairs.missing(node, group, received !== 'missing')
    }
  }

  close (): void {
    this.#subscription.close()
  }
}
