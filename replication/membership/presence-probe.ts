/**
 * Presence probes, which find out whether an undiscovered node runs this cache. A node that is
 * paused, slow or new sends no heartbeat, and may hold data that no other node has. But it is
 * connected, and the network reports at once when a request has no subscriber.
 *
 * A probe must reach undiscovered nodes only, because any subscriber, including the prober, hides
 * that report. The known incarnations are the leaves of a binary tree, and any other incarnation
 * leaves that tree at some branch. So one probe for the prefix of each missing branch reaches every
 * undiscovered node, and no known one.
 *
 * One subscription receives the probes for all 32 prefixes of an incarnation. The subject has two
 * tokens for each bit: "may this bit be 0?" and "may it be 1?". A probe answers both with y or n. A
 * node's pattern requires y for the value that its own bit has, and takes anything for the other:
 *
 *   pattern of incarnation 1 0 1 ...   *.y  y.*  *.y ...
 *   probe for prefix       1 0         n.y  y.n  y.y ...   matches
 *   probe for prefix       1 1         n.y  n.y  y.y ...   does not
 *
 *   subscribe -> flush -> probe -> settleMs, on one unbroken connection -> probe again
 *
 * Of two nodes that start together, the later one to probe finds the other. The second round is
 * needed because nodes seem absent while they reconnect after a server has died or restarted.
 */
import { pause } from '../../engine/async/timers.js'
import { listOf, chunksOf } from '../../engine/base/collections.js'
import { NobodyListensError, TimeoutError } from '../../engine/errors.js'
import type { CacheAccess } from '../contexts.js'
import type { Subscription } from '../transport/transport.js'

/** Bits of an incarnation. */
const BITS = 32

/**
 * Whether there are subscribers besides the known nodes. `silent` means that there are, but none
 * replies.
 */
export type Presence = 'nobody' | 'silent' | 'somebody'

interface Prefix {
  readonly bits: number
  /** The first bits of an incarnation, as a number. */
  readonly value: number
}

const prefixOf = (incarnation: number, bits: number): number => incarnation >>> BITS - bits

/** The tokens of the pattern that matches the probes for every prefix of an incarnation. */
export function patternTokens (incarnation: number): string {
  return listOf(BITS, bit => prefixOf(incarnation, bit + 1) % 2 === 0 ? 'y.*' : '*.y').join('.')
}

/** The tokens of the probe for all incarnations with this prefix. */
function probeTokens ({ bits, value }: Prefix): string {
  return listOf(BITS, bit => {
    if (bit >= bits) return 'y.y'
    return (value >>> bits - 1 - bit) % 2 === 0 ? 'y.n' : 'n.y'
  }).join('.')
}

/** The prefixes that none of these incarnations has. The list must not be empty. */
function missingBranches (known: readonly number[]): Prefix[] {
  const missing: Prefix[] = []
  let parents: ReadonlySet<number> = new Set([0])
  for (let bits = 1; bits <= BITS; bits++) {
    const taken = new Set(known.map(incarnation => prefixOf(incarnation, bits)))
    for (const parent of parents) {
      for (const value of [parent * 2, parent * 2 + 1]) {
        if (!taken.has(value)) missing.push({ bits, value })
      }
    }
    parents = taken
  }
  return missing
}

/** Whether further probes cannot change the result for the caller. */
function isEnough (found: Presence, pastSilent: boolean): boolean {
  return found === 'somebody' || (found === 'silent' && !pastSilent)
}

/**
 * Concurrent probes for undiscovered nodes. A search takes about 25 for each known node. More at
 * a time finish sooner, but load the connection more.
 */
const MAX_PRESENCE_PROBES = 64

export class UndiscoveredPeers {
  readonly #context: CacheAccess
  readonly #incarnation: number
  readonly #subscriptions: Subscription[]
  /** How often the connection was lost. */
  #losses = 0

  constructor (context: CacheAccess, incarnation: number) {
    const { messenger } = this.#context = context
    this.#incarnation = incarnation
    this.#subscriptions = [
      messenger.serve(this.#subjectOf(patternTokens(incarnation)), () => incarnation),
      messenger.transport.onConnection(connected => {
        if (!connected) this.#losses++
      })
    ]
  }

  /**
   * Probes for nodes that run the cache, other than this node and the known incarnations. If the
   * connection was lost meanwhile, the result is 'somebody', to be safe.
   * @param once probes once instead of twice, which is enough if only this node can have data
   * @param pastSilent goes on after a silent subscriber. Each one costs a request timeout
   * @throws ConnectionError, ClosedError or BusyError if the probe could not be made
   */
  async find (
    known: readonly number[],
    { once = false, pastSilent = false }: { once?: boolean, pastSilent?: boolean } = {}
  ): Promise<Presence> {
    const { messenger: { transport }, ports, timing } = this.#context
    const losses = this.#losses
    await transport.flush()
    let found = await this.#probeAll(known, pastSilent)
    if (!isEnough(found, pastSilent) && transport.isWhole !== true && !once) {
      await pause(ports.timers, timing.settleMs)
      found = await this.#probeAll(known, pastSilent)
    }
    return transport.connected && this.#losses === losses ? found : 'somebody'
  }

  async #probeAll (known: readonly number[], pastSilent: boolean): Promise<Presence> {
    const branches = missingBranches([this.#incarnation, ...known])
    let found: Presence = 'nobody'
    for (const chunk of chunksOf(branches, MAX_PRESENCE_PROBES)) {
      const each = await Promise.all(chunk.map(branch => this.#probe(branch)))
      if (each.includes('somebody')) found = 'somebody'
      else if (each.includes('silent')) found = 'silent'
      if (isEnough(found, pastSilent)) break
    }
    return found
  }

  async #probe (prefix: Prefix): Promise<Presence> {
    const { messenger, timing } = this.#context
    try {
      const subject = this.#subjectOf(probeTokens(prefix))
      await messenger.request(subject, null, timing.requestTimeoutMs, {
        what: 'presence probe',
        changes: false
      })
      return 'somebody'
    } catch (error) {
      if (error instanceof NobodyListensError) return 'nobody'
      return error instanceof TimeoutError ? 'silent' : 'somebody'
    }
  }

  /** A silent node that still runs a dropped cache has no data of a later one. */
  #subjectOf (tokens: string): string {
    const { cache, generation = 0, subjects } = this.#context
    return subjects.presence(generation === 0 ? cache : `${cache}@${generation}`, tokens)
  }

  close (): void {
    for (const subscription of this.#subscriptions) subscription.close()
  }
}
