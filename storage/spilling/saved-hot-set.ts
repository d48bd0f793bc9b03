/**
 * The hot set is saved while a node runs, and is hydrated first after a restart (SPEC S19). The
 * encoding lists the hot shards, hottest first, each as its number and the logarithm of its heat.
 */
import { ByteReader } from '../../engine/bytes/byte-reader.js'
import { ByteWriter } from '../../engine/bytes/byte-writer.js'
import type { SpillingContext } from './spilling-context.js'
import { timeSlicerOf } from '../../engine/turns.js'

export class SavedHotSet {
  readonly #context: SpillingContext
  #changes = 0
  #savedMs = -Infinity
  /** Until all saved shards are loaded, the current hot set is less complete than the saved one. */
  isRestoring = true

  constructor (context: SpillingContext) {
    this.#context = context
  }

  /** @param promote resolves once the shard is loaded, or was not admitted. It never rejects */
  async restore (promote: (shard: number) => Promise<void> | undefined): Promise<void> {
    const { cold, table, account, limits, ports, isRunning, onFailed } = this.#context
    const turns = timeSlicerOf(ports)
    try {
      const reader = new ByteReader(await cold.hotSet() ?? new Uint8Array())
      const worker = async (): Promise<void> => {
        while (reader.left > 0 && isRunning()) {
          const [shard, level] = [reader.count(), reader.byte()]
          if (table.at(shard).state !== 'absent' && !account.use(shard, 2 ** level)) {
            await promote(shard)
          }
          if (turns.isOverSampled()) await turns.next()
        }
      }
      await Promise.all(Array.from({ length: limits.maxHydrations }, worker))
    } catch (error) {
      onFailed(error)
    }
    this.isRestoring = false
  }

  /** Saves the hot set if it has changed, and the last save was at least `agoMs` ago. */
  save (agoMs: number): void {
    const { cold, budget: { hot }, ports, persister } = this.#context
    const nowMs = ports.clock.monotonicMs()
    const isDue = hot.changes !== this.#changes && nowMs - this.#savedMs >= agoMs
    if (!isDue || this.isRestoring || persister.isFailing) return
    this.#changes = hot.changes
    this.#savedMs = nowMs
    cold.saveHotSet(this.#encoded()).catch(() => this.#changes = -1) // commits report disk failures
  }

  #encoded (): Uint8Array {
    const { account, topology } = this.#context
    const byLevel = Array.from({ length: 32 }, (): number[] => [])
    for (const shard of topology.allNumbers()) {
      if (account.isHot(shard)) byLevel[31 - Math.clz32(account.heatOf(shard) + 1)]?.push(shard)
    }
    const writer = ByteWriter.begin()
    for (const [level, shards] of [...byLevel.entries()].reverse()) {
      for (const shard of shards) {
        writer.count(shard)
        writer.byte(level)
      }
    }
    return writer.end()
  }
}
