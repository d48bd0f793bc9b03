/**
 * Changes, and all that carries them, with the fields of a schema (SPEC U4). The package exports
 * them as Change, Batch, WatchedBatch and Handler. The layers below know no schema.
 */
import type { Change } from '../../../engine/changes.js'
import type { ConsumedBatch } from '../../../pubsub/consumer/options.js'
import type { Handler } from '../../../pubsub/handling/handle-options.js'
import type { WatchedBatch } from '../../../pubsub/views/watch.js'
import type { RecordOf, Schema } from '../cache-schema.js'

/** A record that has changed. Without a schema its fields may have any name and value. */
export interface ChangeOf<out S extends Schema = Schema> extends Omit<Change, 'fields'> {
  /**
   * The record as it is now, as `get` gives it; empty when deleted. A filter may leave fields out.
   * Nothing checks what a process with another schema has written.
   */
  readonly fields: RecordOf<S>
}

/** The changes that `consume` gives at a time, and their commit. */
export type BatchOf<S extends Schema = Schema> = ConsumedBatch<ChangeOf<S>>

/** The changes that `watch` gives at a time. */
export type WatchedBatchOf<S extends Schema = Schema> = WatchedBatch<ChangeOf<S>>

/** The function of `handle`. A change is done when it returns, or its promise resolves. */
export type HandlerOf<S extends Schema = Schema> = Handler<ChangeOf<S>>
