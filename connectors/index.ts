/** millpond/connectors: caches as parts of a pipeline of streams (docs/connectors.md). */
export { Mark, type MarkFacts } from './mark.js'
export { connectorMetrics } from './common.js'
export type { RetryEvent } from './common.js'

// Into a cache, and out of it.
export { Sink, type SinkCounts } from './streams/sink.js'
export type { SinkColumns } from './streams/sink.js'
export type { CopiedEvent, OtherEvent, PutEvent, SequencedEvent,
  SinkEvent } from './streams/sink-events.js'
export type { Overload, SinkOptions } from './streams/sink.js'
export { Source, type SourceCounts } from './streams/source.js'
export type { SourceOptions, SourceRecord } from './streams/source.js'

// Steps between.
export { AsyncMap, NotFoundError, type AsyncMapCounts } from './streams/async-map.js'
export type { ByKeyOptions, ByQueryOptions } from './streams/async-map.js'
export type { OrderOptions } from './streams/async-map.js'
export { MapItems, SampleByKey, SharedRate, Throttle } from './streams/transforms.js'
export type { Loader } from './streams/async-map.js'
export { MicroBatches, type MicroBatchOptions } from './streams/transforms.js'

// Databases.
export { ChangeCapture, type ChangeCaptureOptions } from './databases/change-capture.js'
export type { ChangeEvent } from './databases/debezium.js'
export type { CursorDatabase, CursorOwner, StoredCursors } from './databases/cursor-database.js'
export { DatabaseSink, TakenOverError,
  type DatabaseSinkOptions } from './databases/database-sink.js'
export { postgresDatabase, type PostgresConnection,
  type PostgresPool } from './databases/cursor-database.js'
export { sqliteDatabase, type SqliteConnection } from './databases/cursor-database.js'
export { childrenOf, type TableMapping } from './databases/change-capture.js'

// Bridges.
export { Bridge } from './bridges/bridge.js'
export type { BridgeConfig, JetStreamSinkOptions, JetStreamSourceOptions, KafkaSinkOptions,
  KafkaSourceOptions, MessageMapping, PostgresTableOptions,
  SubjectSourceOptions } from './bridges/config.js'
export { KafkaSink, KafkaSource } from './bridges/kafka.js'
export { MapMessages, type MapMessagesOptions } from './bridges/mapping.js'
export { JetStreamSink, JetStreamSource, SubjectSource } from './bridges/nats.js'
export { openPostgresTable, type PostgresTable } from './bridges/postgres.js'
export type { OnRefused, SourceMessage } from './bridges/streams.js'

// Request and response.
export type { RequestCaches } from './requests.js'
export { Requester, ResponderError, type RequesterOptions,
  type RequestOptions } from './requests.js'
export { Responder, type Respond, type ResponderOptions } from './requests.js'

// Files.
export { FileSink, type FileSinkOptions } from './files/file-sink.js'
export { FileSource, type FileSourceOptions } from './files/file-source.js'
export type { BadRow, ColumnType } from './files/row-types.js'
