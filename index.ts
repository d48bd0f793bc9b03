/**
 * Millpond: a bounded, mergeable buffer between streaming pipelines. This module has the
 * main API. The interfaces for custom stores and transports are in millpond/adapters.
 */

// Nodes and clients.
export { openNode } from './node/open-node.js'
export type { MillpondNode } from './node/life/local-node.js'
export type { SalvagedShard } from './replication/repair/salvage.js'
export type { Wiring } from './node/wiring.js'
export { connect, type MillpondClient } from './node/client.js'
export type { ForgottenStore } from './node/caches.js'
export type { PlaceChange } from './pubsub/requests/place-protocol.js'
export type { NodePlace } from './pubsub/requests/status-protocol.js'
export type { ClientConfig, NodeConfig } from './node/config.js'
export { permissionsOf, type Grantee, type Permissions,
  type Role } from './replication/messages/permissions.js'
export type { NatsAuthenticator } from './replication/transport/nats/credentials.js'
export { createNetwork } from './node/network.js'
export type { Network } from './node/network.js'
export type { InProcessNetwork } from './replication/transport/in-process/network.js'
export type { MillpondEvent, OnMillpondEvent } from './node/events.js'
export type { ConsumerStatus, NodeStatus,
  ResidencyStatus } from './pubsub/requests/status-protocol.js'
export type { Pace } from './engine/timing.js'

// Metrics and health (docs/monitoring.md).
export { createMetrics, type Metrics, type MetricsOptions } from './node/observe/process-metrics.js'
export { serveMetrics, type MetricsServer,
  type MetricsServerOptions } from './node/observe/metrics-server.js'
export { health, type Health } from './node/observe/health.js'

// Caches: writing, reading, consuming.
export type { CallOptions } from './engine/calls/call.js'
export type { Cache, LoadedDocument, QueryOptions, ReadOptions } from './node/cache/cache.js'
export type { CacheRecord, NameOf, RecordOf, RegistersOf, Schema,
  WhereOf } from './node/cache/cache-schema.js'
export type { AckOptions, IncrementOptions, OperationOptions, PositionedPutOptions, PutOptions,
  RepeatableOptions, UpdateOptions, WriteOptions } from './node/cache/write-options.js'
export type { StatusOptions } from './node/caches.js'
export type { SourcePosition } from './node/cache/source-position.js'
export type { IfForgotten } from './node/cache/dating.js'
export type { Patch, RegisterPatch, SequencedPatch } from './node/cache/patch.js'
export type { WriteConcern } from './replication/deltas/write-concern.js'
export type { ConsumeOptions } from './pubsub/consumer/options.js'
export type { From } from './pubsub/cursors/from.js'
export type { KnownKeys } from './pubsub/cursors/gone-keys.js'
export type { MemberOptions } from './pubsub/member/member-options.js'
export type { Filter } from './pubsub/requests/filter.js'
export type { DeadLetters, HandleOptions, Handling } from './pubsub/handling/handle-options.js'
export type { DescribedGroup } from './pubsub/admin/describe-group.js'
export type { GroupLag } from './pubsub/admin/group-lag.js'
export type { PurgeOptions, PurgeProgress } from './pubsub/admin/purge.js'
export type { ResetOptions } from './pubsub/admin/reset-group.js'
export type { MonitoredGroup, MonitorOptions } from './pubsub/admin/monitor-groups.js'
export type { NearCache, NearOptions } from './pubsub/views/near-cache.js'
export type { QueryResult, QueryWithinOptions } from './pubsub/views/query-within.js'
export type { WatchOptions } from './pubsub/views/watch.js'
export type { ListedGroup } from './pubsub/admin/list-groups.js'
export type { FieldVersion, FieldVersions } from './pubsub/views/field-versions.js'
export type { ExportOptions } from './pubsub/portable/export.js'
export type { Exported, ExportedClaim, ExportedEntry, ExportedTombstones, ExportEnd,
  ExportHead } from './pubsub/portable/exported.js'
export type { ImportOptions, ImportResult } from './pubsub/portable/import.js'
export type { Numbering } from './pubsub/consumer/options.js'
export type { BatchOf as Batch, ChangeOf as Change, HandlerOf as Handler,
  WatchedBatchOf as WatchedBatch } from './node/cache/reading/change-types.js'

// Values, fields, queries.
export type { Fields, Value } from './engine/base/values.js'
export type { FieldKind } from './engine/fields/kinds.js'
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
