/**
 * Anti-entropy statistics of one cache, for the status, metrics and dashboard (SPEC R34): the
 * rounds, their bytes, and the latest repairs with their causes.
 *
 * `boundBytes` is the least that any method would need: log2 C(shards, k) bits to identify the k
 * shards that lacked something, plus their missing entries.
 */
import type { CacheContext } from '../contexts.js'

/** Why a shard lacked something. */
export const REPAIR_CAUSES = ['lost-batches', 'no-gap', 'offered', 'cut-off', 'syncing'] as const
export type RepairCause = typeof REPAIR_CAUSES[number]

/** The kinds of payload that are counted, in requests and replies. Envelopes are not counted. */
export const REPAIR_PARTS = ['sketches', 'vectors', 'diffs'] as const
export type RepairPart = typeof REPAIR_PARTS[number]

/** The shards that one round has repaired for one cause. */
export interface RepairNote {
  /** Cluster time, in milliseconds since 1970. */
  readonly atMs: number
  readonly peer: string
  readonly cause: RepairCause
  readonly shards: number
  /** The first few of those shards. */
  readonly examples: number[]
}

export interface RepairStats {
  readonly rounds: number
  readonly bytes: Record<RepairPart, number>
  readonly boundBytes: number
  readonly repairedShards: Record<RepairCause, number>
  /** The newest first. */
  readonly recent: RepairNote[]
}

const EXAMPLES = 3

/** The number of bits needed to identify k of n things. */
export function bitsToName (k: number, n: number): number {
  let bits = 0
  for (let i = 1; i <= Math.min(k, n - k); i++) bits += Math.log2((n + 1 - i) / i)
  return bits
}

function zeroFor<Name extends string> (names: readonly Name[]): Record<Name, number> {
  return Object.fromEntries(names.map(name => [name, 0])) as Record<Name, number>
}

export class RepairCounters {
  readonly #context: Pick<CacheContext, 'limits' | 'topology' | 'membership'>
  readonly #bytes = zeroFor(REPAIR_PARTS)
  readonly #repairedShards = zeroFor(REPAIR_CAUSES)
  #recent: RepairNote[] = []
  #rounds = 0
  #boundBytes = 0

  constructor (context: Pick<CacheContext, 'limits' | 'topology' | 'membership'>) {
    this.#context = context
  }

  spent (part: RepairPart, bytes: number): void {
    this.#bytes[part] += bytes
  }

  /**
   * Records a finished round.
   * @param repaired the shards that lacked something, by cause
   * @param entryBytes the size of the entries that they received
   */
  round (peer: string, repaired: ReadonlyMap<RepairCause, number[]>, entryBytes: number): void {
    const { limits, topology, membership } = this.#context
    this.#rounds++
    let count = 0
    for (const [cause, those] of repaired) {
      const { length: shards } = those
      const atMs = Math.round(membership.time.nowMs())
      const note = { atMs, peer, cause, shards, examples: those.slice(0, EXAMPLES) }
      this.#recent = [note, ...this.#recent].slice(0, limits.maxRepairNotes)
      this.#repairedShards[cause] += shards
      count += shards
    }
    this.#boundBytes += Math.ceil(bitsToName(count, topology.shape.shards) / 8) + entryBytes
  }

  get figures (): RepairStats {
    return {
      rounds: this.#rounds,
      bytes: { ...this.#bytes },
      boundBytes: this.#boundBytes,
      repairedShards: { ...this.#repairedShards },
      recent: this.#recent
    }
  }
}
