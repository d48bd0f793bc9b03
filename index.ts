/**
 * Millpond: a bounded, mergeable buffer between streaming pipelines. This module has the
 * main API. The interfaces for custom stores and transports are in millpond/adapters.
 */

// Nodes and clients.
export { openNode } from './node/open-node.js'
export type { MillpondNode } from './node/lifecycle/local-node.js'
export type { SalvagedShard } from './replication/repair/salvage.js'
export type { Wiring } from './node/wiring.js'
export { connect, type MillpondClient } from './node/client.js'
export type { ForgottenStore } from './node/caches.js'
export type { PlaceChange } from './pubsub/protocol/requests.js'
export type { NodePlace } from './pubsub/protocol/status.js'
export type { CacheConfig, ClientConfig, NodeConfig } from './node/config.js'
export { permissionsOf, type Grantee, type Permissions,
  type Role } from './replication/transport/subjects.js'
export type { NatsAuthenticator } from './replication/nats/credentials.js'
export { createNetwork } from './node/system.js'
export type { Network } from './node/system.js'
export type { InProcessNetwork } from './replication/transport/in-process-network.js'
export type { MillpondEvent, OnMillpondEvent } from './node/events.js'
export type { ConsumerStatus, NodeStatus, ResidencyStatus } from './pubsub/protocol/status.js'
export type { Pace } from './engine/timing.js'

// Metrics and health (docs/monitoring.md).
export { createMetrics, type Metrics, type MetricsOptions } from './node/observe/metrics.js'
export { serveMetrics, type MetricsServer,
  type MetricsServerOptions } from './node/observe/metrics-server.js'
export { health, type Health } from './node/observe/metrics.js'

// Caches: writing, reading, consuming.
export type { CallOptions } from './engine/async/call.js'
export type { Cache, LoadedDocument, QueryOptions, ReadOptions } from './node/cache/cache.js'
export type { CacheRecord, NameOf, RecordOf, RegistersOf, Schema,
  WhereOf } from './node/cache/schema.js'
export type { AckOptions, IncrementOptions, OperationOptions, PositionedPutOptions,
  PositionedWriteOptions, PutOptions, RepeatableOptions, UpdateOptions,
  WriteOptions } from './node/cache/write-arguments.js'
export type { StatusOptions } from './node/caches.js'
export type { SourcePosition } from './node/cache/write-arguments.js'
export type { IfForgotten } from './node/cache/write-arguments.js'
export type { Patch, RegisterPatch, SequencedPatch } from './node/cache/write-arguments.js'
export type { WriteConcern } from './replication/deltas/write-concern.js'
export type { ConsumeOptions } from './pubsub/consumer/options.js'
export type { From } from './pubsub/cursors.js'
export type { KnownKeys } from './pubsub/consumer/resets.js'
export type { MemberOptions } from './pubsub/consumer/member.js'
export type { Filter } from './pubsub/protocol/filter.js'
export type { DeadLetters, HandleOptions, Handling } from './pubsub/consumer/handle.js'
export type { DescribedGroup } from './pubsub/admin/consumer-groups.js'
export type { GroupLag } from './pubsub/admin/consumer-groups.js'
export type { CatalogOptions } from './pubsub/admin/catalog-changes.js'
export type { PurgeOptions, PurgeProgress } from './pubsub/admin/cache-operations.js'
export type { ResetOptions } from './pubsub/admin/consumer-groups.js'
export type { MonitoredGroup, MonitorOptions } from './pubsub/admin/consumer-groups.js'
export type { NearCache, NearOptions } from './pubsub/consumer/watch.js'
export type { QueryResult, QueryWithinOptions } from './pubsub/client/queries.js'
export type { WatchOptions } from './pubsub/consumer/watch.js'
export type { ListedGroup } from './pubsub/admin/consumer-groups.js'
export type { FieldVersion, FieldVersions } from './pubsub/client/key-reads.js'
export type { ExportOptions } from './pubsub/admin/export.js'
export type { Exported, ExportedClaim, ExportedEntry, ExportedTombstones, ExportEnd,
  ExportHead } from './pubsub/admin/export-format.js'
export type { ImportOptions, ImportResult } from './pubsub/admin/import.js'
export type { Numbering } from './pubsub/consumer/options.js'
export type { BatchOf as Batch, ChangeOf as Change, HandlerOf as Handler,
  WatchedBatchOf as WatchedBatch } from './node/cache/schema.js'

// Values, fields, queries.
export type { Fields, Value } from './engine/base/values.js'
export type { FieldKind } from './engine/fields/registry.js'
export type { Element } from './engine/fields/set.js'
export type { IndexDeclaration, IndexKind, Operators, Scalar, Where } from './engine/query/query.js'

// Errors. Each says whether anything changed and whether to retry; docs/errors.md lists the codes.
export { AbortedError, BusyError, ClosedError, ConfigConflictError, ConfigError, ConnectionError,
  CursorError, EnvelopeError, EventTooOldError, FutureVersionError, KindError, LimitError, LogError,
  MillpondError, NotIndexedError, OutcomeUnknownError, OvertakenError, QueryError, RemoteError,
  ShadowedError, StoreError, TimeoutError, UnavailableError, UpdateRefusedError, ValueError,
  WriteConcernError, WritesFailedError, NameTakenError, DeletesMissedError, ShardLostError,
  DocumentDeletedError, GroupInUseError, GroupPausedError, PermissionError, type Changed,
  type ErrorFacts, type FailedWrite } from './engine/errors.js'

// Limits, and the ports that Wiring takes.
export { limits, limitsWith, type Limits } from './engine/limits.js'
export type { Clock, Ports, Random, Timer, Timers } from './engine/ports.js'
