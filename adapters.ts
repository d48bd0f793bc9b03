/**
 * millpond/adapters: the interfaces (ports) that Millpond runs on, its built-in adapters, and all
 * that you need to write your own. Plug one in through the second argument of openNode and connect
 * (Wiring):
 *
 *   a Store        { openStore: cache => new MyStore(cache) }; see examples/own-store.ts
 *   a Transport    { network: { connect: async (name, { onProblem }) => await dial(name) } }
 *   time, random   { ports: { clock, timers, random } }
 *
 * The suites that an adapter must pass are in millpond/testing.
 */

// Where one node keeps one cache.
export type { Store, StoreBatch, StoredShard } from './storage/store.js'
export { packBlobs, type ColdReads, type PackedBlobs, type RowPage, type ShardDamage,
  type StoredCursors, type StoredTail } from './storage/store.js'
export { MemoryDisk, openMemoryStore } from './storage/stores/memory-store.js'
export type { Pacer, SqliteStoreOptions } from './storage/stores/sqlite-file.js'
export { sqliteDriverName } from './storage/stores/sqlite-driver.js'
export { openSqliteStore } from './storage/stores/sqlite-store.js'

// The deltas of a store, for tools that know Yjs.
export { fromYjsUpdate, toYjsUpdate } from './engine/log/yjs-update.js'

// Messages between nodes and clients.
export type { IncomingMessage, Subscription, Transport } from './replication/transport/transport.js'
export { assertPattern, assertSubject } from './replication/transport/transport.js'
export type { Network } from './node/system.js'
export { createNetwork } from './node/system.js'
export { NO_FAULTS, type Faults } from './replication/transport/in-process-network.js'
export { InProcessNetwork, type InProcessConnectOptions, type InProcessNetworkOptions,
  type NetworkCounters } from './replication/transport/in-process-network.js'
export { connectNats } from './replication/nats/nats-transport.js'
export type { NatsTls } from './replication/nats/credentials.js'
export type { NatsOptions } from './replication/nats/dialer.js'

// Time, timers and randomness.
export type { Clock, Ports, Random, Timer, Timers } from './engine/ports.js'
export { systemPorts } from './node/system.js'

// The limits that an adapter must respect, and the errors that it throws.
export { limits, limitsWith, type Limits } from './engine/limits.js'
export { ClosedError, ConfigConflictError, ConfigError, ConnectionError, LimitError, MillpondError,
  StoreError, type Changed, type ErrorFacts } from './engine/errors.js'
