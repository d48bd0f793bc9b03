/** millpond/connectors: caches as parts of a pipeline of streams (docs/connectors.md). */
export { Mark, type MarkFacts } from './common/mark.js'
export { connectorMetrics } from './common/metrics.js'
export type { RetryEvent } from './common/retries.js'

// Into a cache, and out of it.
export { Sink, type SinkCounts } from './streams/sink.js'
export type { SinkColumns } from './streams/sink-choices.js'
export type { CopiedEvent, OtherEvent, PutEvent, SequencedEvent,
  SinkEvent } from './streams/sink-events.js'
export type { Overload, SinkOptions } from './streams/sink-options.js'
export { Source, type SourceCounts } from './streams/source.js'
export type { SourceOptions, SourceRecord } from './streams/source-options.js'

// Steps between.
export { AsyncMap, NotFoundError, type AsyncMapCounts } from './mapping/async-map.js'
export type { ByKeyOptions, ByQueryOptions } from './mapping/async-map-options.js'
export type { OrderOptions } from './mapping/concurrent-map.js'
export { MapItems, SampleByKey, SharedRate, Throttle } from './mapping/controls.js'
export type { Loader } from './mapping/loads.js'
export { MicroBatches, type MicroBatchOptions } from './mapping/micro-batches.js'

// Databases.
export { ChangeCapture, type ChangeCaptureOptions } from './databases/change-capture.js'
export type { ChangeEvent } from './databases/debezium-messages.js'
export type { CursorDatabase, CursorOwner, StoredCursors } from './databases/database.js'
export { DatabaseSink, TakenOverError,
  type DatabaseSinkOptions } from './databases/database-sink.js'
export { postgresDatabase, type PostgresConnection,
  type PostgresPool } from './databases/postgres.js'
export { sqliteDatabase, type SqliteConnection } from './databases/sqlite.js'
export { childrenOf, type TableMapping } from './databases/table-mappings.js'

// Request and response.
export type { RequestCaches } from './requests/request-caches.js'
export { Requester, ResponderError, type RequesterOptions,
  type RequestOptions } from './requests/requester.js'
export { Responder, type Respond, type ResponderOptions } from './requests/responder.js'

// Files.
export { FileSink, type FileSinkOptions } from './files/file-sink.js'
export { FileSource, type FileSourceOptions } from './files/file-source.js'
export type { BadRow, ColumnType } from './files/row-types.js'
