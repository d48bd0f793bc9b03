/**
 * The hot set is written down while a node runs, and is hydrated first after its start (SPEC S19).
 *
 *   bytes   for each hot shard, the hottest first: its number, and the logarithm of its heat
 */
import { ByteReader } from '../../engine/bytes/byte-reader.js'
import { ByteWriter } from '../../engine/bytes/byte-writer.js'
import type { SpillingContext } from './spilling-context.js'
import { turnsOf } from '../../engine/turns.js'

export class SavedHotSet {
  readonly #context: SpillingContext
  #changes = 0
  #savedMs = -Infinity
  /** Until the last one is back, the hot set of this life says less than the saved one. */
  isRestoring = true

  constructor (context: SpillingContext) {
    this.#context = context
  }

  /** @param promote resolves once the shard is back, or has found no room. Never rejects */
  async restore (promote: (shard: number) => Promise<void> | undefined): Promise<void> {
    const { cold, table, account, limits, ports, isRunning, onFailed } = this.#context
    const turns = turnsOf(ports)
    try {
      const reader = new ByteReader(await cold.hotSet() ?? new Uint8Array())
      const lane = async (): Promise<void> => {
        while (reader.left > 0 && isRunning()) {
          const [shard, level] = [reader.count(), reader.byte()]
          if (table.at(shard).state !== 'absent' && !account.use(shard, 2 ** level)) {
            await promote(shard)
          }
          if (turns.isOverAtLast()) await turns.next()
        }
      }
      await Promise.all(Array.from({ length: limits.maxHydrations }, lane))
    } catch (error) {
      onFailed(error)
    }
    this.isRestoring = false
  }

  /** Saves it where it has changed, and was last saved so long ago. */
  save (agoMs: number): void {
    const { cold, budget: { hot }, ports, persister } = this.#context
    const nowMs = ports.clock.monotonicMs()
    const isDue = hot.changes !== this.#changes && nowMs - this.#savedMs >= agoMs
    if (!isDue || this.isRestoring || persister.isFailing) return
    this.#changes = hot.changes
    this.#savedMs = nowMs
    cold.saveHotSet(this.#encoded()).catch(() => this.#changes = -1) // commits tell of the disk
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
