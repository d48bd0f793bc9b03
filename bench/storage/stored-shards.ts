/** The shards of a node on a SQLite file, without a network, and the bytes that they write. */
import { readFileSync } from 'node:fs'
import { HybridClock } from '../../engine/base/hlc.js'
import { limits } from '../../engine/limits.js'
import { headLengthOf } from '../../engine/log/update-heads.js'
import type { Row } from '../../engine/row/row.js'
import { Topology } from '../../engine/topology/topology.js'
import { timeSlicerOf, TURN_BUDGET_MS } from '../../engine/time-slices.js'
import { systemPorts } from '../../node/system.js'
import { ShardSet } from '../../storage/shard-set.js'
import type { Store } from '../../storage/store.js'
import { Persister } from '../../storage/write-behind.js'

/** All that this process has handed to `write` calls, as Linux counts it. */
export function writtenBytes (): number {
  return Number(/wchar: (\d+)/.exec(readFileSync('/proc/self/io', 'utf8'))?.[1])
}

export class StoredShards {
  readonly shards: ShardSet
  readonly persister: Persister
  /** Of all deltas, without their shapes. */
  sectionBytes = 0
  /** Whether a flush has something to do. */
  isPending = false
  readonly #clock = new HybridClock(systemPorts.clock, limits)

  constructor (store: Store, shards: number) {
    const shared = { limits, onEvent: () => {} }
    const turns = timeSlicerOf(systemPorts)
    const { timers } = systemPorts
    this.persister = new Persister({ ...shared, store, timers, turns, storeIntervalMs: 20 })
    this.shards = new ShardSet({
      ...shared,
      topology: new Topology({ shards, groups: 1 }),
      clock: this.#clock,
      persister: this.persister,
      incarnation: 0x9e3779b9,
      drawIncarnation: () => 1
    }, {
      onDelta: (_, delta) => this.sectionBytes += delta.length - headLengthOf(delta),
      onChange: () => {},
      onPending: () => this.isPending = true
    })
  }

  put (key: string, row: Row): void {
    const version = this.#clock.next()
    const { shards } = this
    shards.write(shards.topology.shardOf(key), { key, version, stamp: version, row }, false)
  }

  /** One turn's part of a flush, as a node does it. @returns whether that was all */
  flush (): boolean {
    const endMs = performance.now() + TURN_BUDGET_MS
    this.isPending = false
    const isWhole = this.shards.flush(() => performance.now() >= endMs)
    this.isPending ||= !isWhole
    return isWhole
  }

  /** A whole flush, and its commit. */
  async commit (): Promise<void> {
    while (!this.flush());
    await this.persister.synced()
  }
}
