/**
 * Confirmations: "my store has everything of your placement group up to this sequence". Those to
 * one sender that come up in the same turn of the event loop leave together. A lost one is made up
 * for by a heartbeat with equal digests, if it says that the store has everything.
 */
import { everyStep } from '../../engine/base/every-step.js'
import { Tally } from '../../engine/base/tally.js'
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

/** Batches that wait to be confirmed to a life of a peer: sequences by placement group. */
interface Unsent {
  readonly node: string
  readonly incarnation: number
  readonly groups: Map<number, number>
}

export class Confirmations {
  readonly #context: CacheContext
  readonly #acks: Acks
  readonly #subscription: Subscription
  readonly #dropped: Tally
  /** By peer and life: what comes late for an old life takes nothing from the new one. */
  #waiting = new Map<string, Unsent>()
  #isMute = false

  constructor (context: CacheContext, acks: Acks) {
    this.#context = context
    this.#acks = acks
    const { cache, messenger, subjects, self, ports, onEvent } = context
    this.#dropped = new Tally(
      ports.timers,
      count => onEvent({ type: 'confirmation-dropped', cache, count })
    )
    this.#subscription = messenger.on(
      subjects.acksAll(self.id),
      'ack',
      (value, subject) => this.#receive(tokenFromEnd(subject, 0), value)
    )
  }

  /** Tells this incarnation of the sender that its group is stored here up to `sequence`. */
  send (node: string, incarnation: number, group: number, sequence: number): void {
    if (this.#isMute) return
    if (this.#waiting.size === 0) this.#context.ports.timers.after(0, () => this.#sendAll())
    const life = `${node} ${incarnation}`
    let mine = this.#waiting.get(life)
    if (mine === undefined) {
      this.#waiting.set(life, mine = { node, incarnation, groups: new Map() })
    }
    mine.groups.set(group, sequence)
  }

  /**
   * Confirms nothing more: this process goes on only to hand over, under a name that nobody has.
   * The next process on its disk would count as another replica beside it.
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
    everyStep([() => this.#subscription.close(), () => this.#dropped.close()])
  }
}
