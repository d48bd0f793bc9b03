/**
 * The figures of anti-entropy on one cache, for status, metrics and the page (SPEC R34): rounds,
 * their bytes beside the least that any method would need, and the last repairs with their causes.
 *
 *   bound   log2 C(shards, k) bits to name the k shards that lacked something, and their entries
 */
import type { CacheContext } from '../contexts.js'

/** Why a shard lacked something. */
export const REPAIR_CAUSES = ['lost-batches', 'no-gap', 'offered', 'cut-off', 'syncing'] as const
export type RepairCause = typeof REPAIR_CAUSES[number]

/** The contents of questions and answers, without their envelopes. */
export const REPAIR_PARTS = ['sketches', 'vectors', 'diffs'] as const
export type RepairPart = typeof REPAIR_PARTS[number]

/** The shards that one round has repaired for one cause. */
export interface RepairNote {
  /** By the time that the nodes agree on, in milliseconds since 1970. */
  readonly atMs: number
  readonly peer: string
  readonly cause: RepairCause
  readonly shards: number
  /** The first of them. */
  readonly examples: number[]
}

export interface RepairFigures {
  readonly rounds: number
  readonly bytes: Record<RepairPart, number>
  readonly boundBytes: number
  readonly repairedShards: Record<RepairCause, number>
  /** The newest first. */
  readonly recent: RepairNote[]
}

const EXAMPLES = 3

/** The bits that name k of n things. */
export function bitsToName (k: number, n: number): number {
  let bits = 0
  for (let i = 1; i <= Math.min(k, n - k); i++) bits += Math.log2((n + 1 - i) / i)
  return bits
}

function zeroFor<Name extends string> (names: readonly Name[]): Record<Name, number> {
  return Object.fromEntries(names.map(name => [name, 0])) as Record<Name, number>
}

export class RepairTally {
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
   * A round has ended.
   * @param repaired the shards that had lacked something
   * @param entryBytes of the entries that these were given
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

  get figures (): RepairFigures {
    return {
      rounds: this.#rounds,
      bytes: { ...this.#bytes },
      boundBytes: this.#boundBytes,
      repairedShards: { ...this.#repairedShards },
      recent: this.#recent
    }
  }
}
