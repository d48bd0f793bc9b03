/** The FIFO queue of the cold reads that wait for one shard. */
import type { StateVector } from '../../engine/base/state-vector.js'
import type { RecordsNeeded, ShardCallback } from '../residency/residency.js'

export interface PendingRead {
  readonly need: RecordsNeeded
  /** The incarnation id under which the shard wrote when the read was queued. */
  readonly incarnation: number
  /** The shard's GC horizon at that time. It is set for a read of a range of the log. */
  readonly below: StateVector | undefined
  /** False once the read has timed out. */
  isWanted: boolean
  readonly run: ShardCallback<void>
  readonly fail: (error: unknown) => void
  /** Ends the read with ColdReadOptions.unfinished. */
  readonly putOff: (() => void) | undefined
}

export function keysNeeded (need: RecordsNeeded): readonly string[] {
  return 'keys' in need ? need.keys : []
}

export class ShardReadQueue {
  /** How many of the queued reads change the shard. */
  changes = 0
  readonly #reads: PendingRead[] = []
  /** Each key with the number of queued reads that need it. */
  readonly #keys = new Map<string, number>()

  get first (): PendingRead | undefined {
    return this.#reads[0]
  }

  names (key: string): boolean {
    return this.#keys.has(key)
  }

  push (read: PendingRead): void {
    this.#reads.push(read)
    this.#count(read, 1)
  }

  shift (): void {
    this.#count(this.#reads.shift() as PendingRead, -1)
  }

  #count ({ need }: PendingRead, more: number): void {
    if ('isChange' in need) this.changes += more
    for (const key of keysNeeded(need)) {
      const count = (this.#keys.get(key) ?? 0) + more
      if (count > 0) this.#keys.set(key, count)
      else this.#keys.delete(key)
    }
  }

  /** The leading reads that one access to the store can serve together. They stay in the queue. */
  batch (mostKeys: number): PendingRead[] {
    let left = mostKeys
    const end = this.#reads.findIndex(({ need }) =>
      need.kind !== 'keys' || (left -= need.keys.length) < 0
    )
    return this.#reads.slice(0, end === -1 ? undefined : Math.max(1, end))
  }
}
