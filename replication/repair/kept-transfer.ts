/**
 * The data received so far in one transfer. Once a transfer has lasted requestTimeoutMs, its
 * replies are also written to a journal in the store, which the next incarnation of the node
 * replays (storage/journals.ts, SPEC R31). A shorter transfer is not worth writing its shard twice.
 */
import { decodeStateVector, encodeStateVector } from '../../engine/base/state-vector.js'
import { IncomingDiff } from '../../engine/blocks/transfer.js'
import { decodeCbor, encodeCbor } from '../../engine/bytes/cbor.js'
import * as v from '../../engine/checks/schema.js'
import type { Journals } from '../../storage/journals.js'
import type { CacheContext } from '../contexts.js'
import { ShardBlocks } from '../peers/peer-protocol.js'

export type TransfersContext = Pick<CacheContext, 'limits' | 'ports' | 'timing'>

const JournalPage = v.object({ place: v.count, since: v.bytes, answer: ShardBlocks })

export class ResumableTransfer {
  /** Replies from the journal that have not been replayed yet. */
  readonly restored: ShardBlocks[] = []
  readonly #context: TransfersContext
  readonly #journals: Journals
  readonly #beganMs: number
  /** Null if the journal is unavailable: another transfer uses it, or the shard is cold. */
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

  /**
   * Restores the last transfer of a journal. Returns undefined if a compaction has removed its
   * start, or if it is unreadable.
   */
  static from (
    context: TransfersContext,
    journals: Journals,
    shard: number,
    stored: readonly Uint8Array[]
  ): ResumableTransfer | undefined {
    const { limits } = context
    try {
      const all = stored.map(page => v.parse(JournalPage, decodeCbor(page)))
      const pages = all.slice(all.findLastIndex(({ place }) => place === 0))
      if (pages[0] === undefined || pages.some(({ place }, i) => place !== i)) return undefined
      const incoming = new IncomingDiff(decodeStateVector(pages[0].since, limits), limits)
      incoming.cutsRest = true // only a remainder that was cut into blocks is journaled
      const kept = new ResumableTransfer(context, journals, shard, incoming)
      for (const { answer } of pages) kept.restored.push(answer)
      kept.#pages = pages.length
      return kept
    } catch {
      return undefined // the data can be fetched from a peer again
    }
  }

  /** Records a reply whose blocks were accepted. It must not be the last one. */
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

  /** Deletes the journal, once the transfer is merged or no longer useful. */
  end (): void {
    if (this.#pages > 0) this.#journals.end(this.shard)
  }
}
