/**
 * Changes and batches, typed by a schema (SPEC U4). The package exports these types as Change,
 * Batch, WatchedBatch and Handler. The lower layers know nothing of schemas.
 */
import type { Change } from '../../../engine/changes.js'
import type { ConsumedBatch } from '../../../pubsub/consumer/options.js'
import type { Handler } from '../../../pubsub/handling/handle-options.js'
import type { WatchedBatch } from '../../../pubsub/views/watch.js'
import type { RecordOf, Schema } from '../cache-schema.js'

/** A record that has changed. Without a schema its fields may have any name and value. */
export interface ChangeOf<out S extends Schema = Schema> extends Omit<Change, 'fields'> {
  /**
   * The current fields of the record, as `get` returns them, or empty if it was deleted. A filter
   * may leave fields out. Fields written by a process with another schema are not checked against
   * yours.
   */
  readonly fields: RecordOf<S>
}

/** One batch of `consume`: its changes, and a function to commit them. */
export type BatchOf<S extends Schema = Schema> = ConsumedBatch<ChangeOf<S>>

/** One batch of `watch`. */
export type WatchedBatchOf<S extends Schema = Schema> = WatchedBatch<ChangeOf<S>>

/** The function of `handle`. A change is done when it returns, or its promise resolves. */
export type HandlerOf<S extends Schema = Schema> = Handler<ChangeOf<S>>
