/** A shard without a node, which takes writes as their replica does. */
import assert from 'node:assert/strict'
import { HybridClock } from '../../engine/base/hlc.js'
import type { Operation } from '../../engine/fields/registry.js'
import { limits } from '../../engine/limits.js'
import { NO_ROW, type Row } from '../../engine/row/row.js'
import { Shard } from '../../engine/shard.js'
import { systemPorts } from '../../node/system.js'
import { compactWriters } from '../../engine/blocks/writer-compaction.js'
import { type GcResult, nextWriterSummary } from '../../engine/tombstone-gc.js'
import { finish, type Steps } from '../../engine/time-slices.js'

const versions = new HybridClock(systemPorts.clock, limits)
let lastChild = 1e9

export class LoneShard {
  readonly shard: Shard
  lastDeltaBytes = 0
  #sequence = 0

  constructor (incarnation = 1) {
    this.shard = new Shard({
      limits,
      shard: 0,
      incarnation,
      now: () => versions.now(),
      onDelta: (_, delta) => this.lastDeltaBytes = delta.length,
      onEvent: () => {}
    })
  }

  /** NO_ROW deletes. */
  put (key: string, row: Row): void {
    const version = versions.next()
    const write = { key, version, stamp: version, row }
    assert(this.shard.newerVersionFor(write) === 0 && this.shard.write(write))
  }

  operate (key: string, operations: readonly Operation[]): void {
    const version = versions.next()
    const entered = { writer: this.shard.incarnation, sequence: ++this.#sequence }
    const write = { key, version, stamp: version, row: NO_ROW, operations, entered }
    assert(this.shard.newerVersionFor(write) === 0 && this.shard.write(write))
  }

  /** Drops all tombstones. @returns how many */
  collect (): number {
    return finish(this.collecting()).dropped
  }

  collecting (onPurge?: (bytes: Uint8Array) => void): Steps<GcResult> {
    const options = { stable: this.shard.known, before: Infinity, forcedBefore: 0 }
    return this.shard.collecting(options, onPurge)
  }

  /** As a node does with lives that have ended (replication/maintenance/compactors.ts). */
  takeOver (): void {
    const { shard } = this
    const ended = new Map(shard.stateVector)
    const options = { drawIncarnation: () => ++lastChild, limits }
    for (const { delta } of compactWriters(shard, ended, options)) shard.merge(delta)
    shard.retire(ended, new Set())
    for (
      let writerSummary;
      (writerSummary = nextWriterSummary(shard.horizon, shard.stateVector, limits)) !== null;
    ) {
      assert.equal(shard.merge(writerSummary).outcome, 'merged')
    }
  }
}
