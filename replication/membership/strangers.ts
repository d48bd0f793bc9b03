/**
 * Is a node there that this one does not hear? A node that is stopped, slow or new sends no
 * heartbeat, and may hold what nobody else has. But it is connected, and the network tells at once
 * when nobody listens to a subject (ADR 16).
 *
 * A node hears its own messages, so it listens on subjects on which it does not ask: one for each
 * beginning of its incarnation, from one bit to all of them. The incarnations that are known, its
 * own among them, are the leaves of a binary tree. Any other one leaves that tree somewhere. So a
 * node that asks at each branch that is missing meets every stranger, and none that is known.
 *
 *   listen -> flush -> ask -> settleMs, on one unbroken connection -> ask again
 *
 * Of two nodes that begin at once the later one to ask finds the other. A server that died, or one
 * that starts again, has nodes seem absent while they connect anew: hence the second time.
 */
import { pause } from '../../engine/base/pause.js'
import { piecesOf } from '../../engine/base/pieces.js'
import { NobodyListensError, TimeoutError } from '../../engine/errors.js'
import type { CacheAccess } from '../contexts.js'
import type { Subscription } from '../transport/transport.js'

/** Bits of an incarnation. */
const BITS = 32

/** Who listens beside the known nodes: `silent` where some do, and none of them answers. */
export type Presence = 'nobody' | 'silent' | 'somebody'

interface Beginning {
  readonly bits: number
  /** The first bits of an incarnation, as a number. */
  readonly value: number
}

const beginningOf = (incarnation: number, bits: number): number => incarnation >>> BITS - bits

/** The branches that the tree of these incarnations lacks; there is at least one incarnation. */
function branchesBeside (known: readonly number[]): Beginning[] {
  const missing: Beginning[] = []
  let parents: ReadonlySet<number> = new Set([0])
  for (let bits = 1; bits <= BITS; bits++) {
    const taken = new Set(known.map(incarnation => beginningOf(incarnation, bits)))
    for (const parent of parents) {
      for (const value of [parent * 2, parent * 2 + 1]) {
        if (!taken.has(value)) missing.push({ bits, value })
      }
    }
    parents = taken
  }
  return missing
}

/** Whether further questions would change nothing for the one who asks. */
function isEnough (found: Presence, pastSilent: boolean): boolean {
  return found === 'somebody' || (found === 'silent' && !pastSilent)
}

export class Strangers {
  readonly #context: CacheAccess
  readonly #incarnation: number
  readonly #subscriptions: Subscription[]
  /** How often the connection was lost. */
  #losses = 0

  constructor (context: CacheAccess, incarnation: number) {
    const { cache, messenger, subjects } = this.#context = context
    this.#incarnation = incarnation
    this.#subscriptions = [
      ...Array.from({ length: BITS }, (_, shorter) =>
        messenger.serve(
          subjects.there(cache, shorter + 1, beginningOf(incarnation, shorter + 1)),
          () => incarnation
        )),
      messenger.transport.onConnection(connected => {
        if (!connected) this.#losses++
      })
    ]
  }

  /**
   * Who runs the cache beside this node and those of the known incarnations. Where the connection
   * broke meanwhile, that may be somebody.
   * @param once to ask once instead of twice: enough where nobody but this node can have anything
   * @param pastSilent to go on after one that is silent, which takes a request's time each
   * @throws ConnectionError, ClosedError, BusyError when it could not be found out
   */
  async find (
    known: readonly number[],
    { once = false, pastSilent = false }: { once?: boolean, pastSilent?: boolean } = {}
  ): Promise<Presence> {
    const { messenger: { transport }, ports, timing } = this.#context
    const losses = this.#losses
    await transport.flush()
    let found = await this.#askAll(known, pastSilent)
    if (!isEnough(found, pastSilent) && transport.isWhole !== true && !once) {
      await pause(ports.timers, timing.settleMs)
      found = await this.#askAll(known, pastSilent)
    }
    return transport.connected && this.#losses === losses ? found : 'somebody'
  }

  async #askAll (known: readonly number[], pastSilent: boolean): Promise<Presence> {
    const branches = branchesBeside([this.#incarnation, ...known])
    let found: Presence = 'nobody'
    for (const piece of piecesOf(branches, this.#context.limits.maxPresenceQuestions)) {
      const each = await Promise.all(piece.map(branch => this.#ask(branch)))
      if (each.includes('somebody')) found = 'somebody'
      else if (each.includes('silent')) found = 'silent'
      if (isEnough(found, pastSilent)) break
    }
    return found
  }

  async #ask ({ bits, value }: Beginning): Promise<Presence> {
    const { cache, messenger, subjects, timing } = this.#context
    try {
      const subject = subjects.there(cache, bits, value)
      await messenger.request(subject, null, timing.requestTimeoutMs, {
        what: 'question who is there',
        changes: false
      })
      return 'somebody'
    } catch (error) {
      if (error instanceof NobodyListensError) return 'nobody'
      return error instanceof TimeoutError ? 'silent' : 'somebody'
    }
  }

  close (): void {
    for (const subscription of this.#subscriptions) subscription.close()
  }
}
