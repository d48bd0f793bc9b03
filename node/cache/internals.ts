/**
 * The internals of a cache that connectors, Yjs providers and the dashboard need. They are kept in
 * WeakMaps, keyed by the cache, so that they are not part of its public API.
 */
import type { Ports } from '../../engine/ports.js'
import type { Row } from '../../engine/row/row.js'
import type { SlicerPorts } from '../../engine/time-slices.js'
import type { DocumentReader } from '../../pubsub/client/key-reads.js'
import type { CheckedOptions, ConsumedBatch,
  ConsumeOptions } from '../../pubsub/consumer/options.js'
import type { ConsumerContext } from '../../pubsub/context.js'
import type { DocumentChange } from './document-edits.js'
import type { WriteCall } from './pending-writes.js'
import type { AckOptions, PutOptions, SourcePosition } from './write-arguments.js'

export interface PutParts {
  readonly ports: SlicerPorts
  /** `check` and `send` are the two halves of a put, and throw its errors. */
  readonly check: (key: string, fields: unknown) => Row
  readonly send: (
    key: string,
    row: Row,
    options: PutOptions,
    position?: SourcePosition
  ) => Pick<WriteCall, 'listen'>
  /** Whether a write to another process would be queued. */
  readonly isWindowFull: () => boolean
  /** Like `send`, but with exactly this version. `ttlMs` counts from now, and `at` is ignored. */
  readonly sendBackdated: (
    key: string,
    row: Row,
    version: number,
    options: PutOptions
  ) => Promise<void>
  /** The cluster time, as a version. */
  readonly now: () => number
  /** @throws the errors of `put` for an invalid event time */
  readonly versionAt: (at: Date | number) => number
}

export const putPartsOf = new WeakMap<object, PutParts>()

export interface DocumentParts {
  /** @throws the errors that `getDocument` throws at once */
  readonly readerOf: (key: string, field: string) => DocumentReader
  /** Like `applyUpdate`, for the generation that the reader follows. */
  readonly write: (change: DocumentChange, options: AckOptions) => Promise<void>
}

export const documentPartsOf = new WeakMap<object, DocumentParts>()

export interface ConsumerParts {
  readonly ports: Ports
  readonly readers: ConsumerContext
  /** Aborted when the node or client closes. */
  readonly closing: AbortSignal
  /** @throws the errors that `consume` throws at once */
  readonly check: (options: ConsumeOptions) => CheckedOptions
  readonly consume: (options: CheckedOptions) => AsyncGenerator<ConsumedBatch, void, undefined>
}

export const consumerPartsOf = new WeakMap<object, ConsumerParts>()
