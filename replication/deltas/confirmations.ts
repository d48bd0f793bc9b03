/**
 * Confirmation messages, which say: "my store has your batches of this placement group up to this
 * sequence". Confirmations to one sender within one tick of the event loop share a message. If one
 * is lost, a heartbeat makes up for it if it has equal digests and reports that the store has
 * everything.
 */
import { runAllSteps } from '../../engine/base/every-step.js'
import { ThrottledCounter } from '../../engine/base/tally.js'
import * as v from '../../engine/checks/schema.js'
import type { CacheContext } from '../contexts.js'
import { tokenFromEnd } from '../messages/subjects.js'
import type { Subscription } from '../transport/transport.js'
import type { Acks } from './acks.js'

const Confirmation = v.object({
  cache: v.string(),
  incarnation: v.count,
  /** [placement group, sequence] */
  groups: v.array(v.tuple([v.count, v.count]))
})

/** The confirmations to send to one incarnation of a peer: a sequence for each placement group. */
interface UnsentConfirmation {
  readonly node: string
  readonly incarnation: number
  readonly groups: Map<number, number>
}

export class Confirmations {
  readonly #context: CacheContext
  readonly #acks: Acks
  readonly #subscription: Subscription
  readonly #dropped: ThrottledCounter
  /**
   * Keyed by peer and incarnation, so that a late one for an old incarnation cannot replace one for
   * the new.
   */
  #waiting = new Map<string, UnsentConfirmation>()
  #isMute = false

  constructor (context: CacheContext, acks: Acks) {
    this.#context = context
    this.#acks = acks
    const { cache, messenger, subjects, self, ports, onEvent } = context
    this.#dropped = new ThrottledCounter(
      ports.timers,
      count => onEvent({ type: 'confirmation-dropped', cache, count })
    )
    this.#subscription = messenger.on(
      subjects.acksAll(self.id),
      'ack',
      (value, subject) => this.#receive(tokenFromEnd(subject, 0), value)
    )
  }

  /** Confirms to this incarnation of the sender that the group is stored here up to `sequence`. */
  send (node: string, incarnation: number, group: number, sequence: number): void {
    if (this.#isMute) return
    if (this.#waiting.size === 0) this.#context.ports.timers.after(0, () => this.#sendAll())
    const key = `${node} ${incarnation}`
    let unsent = this.#waiting.get(key)
    if (unsent === undefined) {
      this.#waiting.set(key, unsent = { node, incarnation, groups: new Map() })
    }
    unsent.groups.set(group, sequence)
  }

  /**
   * Stops confirming. This process has given up its name, and runs on only to hand over its data.
   * If it still confirmed, it and the next process on its disk would count as two replicas.
   */
  mute (): void {
    this.#isMute = true
    this.#waiting.clear()
  }

  #sendAll (): void {
    const { cache, self, messenger, subjects } = this.#context
    for (const { node, incarnation, groups } of this.#waiting.values()) {
      const isSent = messenger.send(subjects.acks(node, self.id), 'ack', {
        cache,
        incarnation,
        groups: [...groups]
      })
      if (!isSent) this.#dropped.add()
    }
    this.#waiting = new Map()
  }

  #receive (from: string, value: unknown): void {
    const { cache, self, subjects, onEvent } = this.#context
    const parsed = v.safeParse(Confirmation, value)
    if (!parsed.success) {
      onEvent({ type: 'message-refused', subject: subjects.acks(self.id, from), reason: 'shape' })
      return
    }
    const { groups, incarnation } = parsed.output
    if (parsed.output.cache !== cache || incarnation !== self.incarnation) return
    for (const [group, sequence] of groups) this.#acks.confirm(from, group, sequence)
  }

  close (): void {
    runAllSteps([() => this.#subscription.close(), () => this.#dropped.close()])
  }
}
