/**
 * All that has come of one transfer. Once it has lasted requestTimeoutMs, its answers go into the
 * store as well, and the next life of the node hears them again (storage/journals.ts, SPEC R31).
 * A shorter one is not worth writing its shard once more.
 */
import { decodeStateVector, encodeStateVector } from '../../engine/base/state-vector.js'
import { IncomingDiff } from '../../engine/blocks/transfer.js'
import { decodeCbor, encodeCbor } from '../../engine/bytes/cbor.js'
import * as v from '../../engine/checks/schema.js'
import type { Journals } from '../../storage/journals.js'
import type { CacheContext } from '../contexts.js'
import { ShardBlocks } from '../peers/peer-protocol.js'

export type TransfersContext = Pick<CacheContext, 'limits' | 'ports' | 'timing'>

const Page = v.object({ place: v.count, since: v.bytes, answer: ShardBlocks })

export class KeptTransfer {
  /** Answers from the store that were not heard again yet. */
  readonly restored: ShardBlocks[] = []
  readonly #context: TransfersContext
  readonly #journals: Journals
  readonly #beganMs: number
  /** Null where another transfer has the journal of the shard, or that is cold. */
  #unwritten: ShardBlocks[] | null = []
  #pages = 0

  constructor (
    context: TransfersContext,
    journals: Journals,
    readonly shard: number,
    readonly incoming: IncomingDiff
  ) {
    this.#context = context
    this.#journals = journals
    this.#beganMs = context.ports.clock.monotonicMs()
  }

  /** The last transfer of a journal; undefined where a fold took its start, or it is unreadable. */
  static from (
    context: TransfersContext,
    journals: Journals,
    shard: number,
    stored: readonly Uint8Array[]
  ): KeptTransfer | undefined {
    const { limits } = context
    try {
      const all = stored.map(page => v.parse(Page, decodeCbor(page)))
      const pages = all.slice(all.findLastIndex(({ place }) => place === 0))
      if (pages[0] === undefined || pages.some(({ place }, i) => place !== i)) return undefined
      const incoming = new IncomingDiff(decodeStateVector(pages[0].since, limits), limits)
      incoming.cutsRest = true // no other rest is kept
      const kept = new KeptTransfer(context, journals, shard, incoming)
      for (const { answer } of pages) kept.restored.push(answer)
      kept.#pages = pages.length
      return kept
    } catch {
      return undefined // a peer has all of it
    }
  }

  /** Takes an answer of a peer whose blocks are kept, and that is not the last. */
  note (answer: ShardBlocks): void {
    const { ports, timing } = this.#context
    this.#unwritten?.push(answer)
    if (this.#pages === 0) {
      if (ports.clock.monotonicMs() - this.#beganMs < timing.requestTimeoutMs) return
      if (!this.#journals.mayBegin(this.shard)) this.#unwritten = null
    }
    const since = encodeStateVector(this.incoming.since)
    for (const each of this.#unwritten?.splice(0) ?? []) {
      this.#journals.append(this.shard, encodeCbor({ place: this.#pages++, since, answer: each }))
    }
  }

  /** It was merged, or is of no more use. */
  end (): void {
    if (this.#pages > 0) this.#journals.end(this.shard)
  }
}
