/**
 * The limits that users can set, that must fit each other, or that several modules share. Tests and
 * the simulation make them small, so that buffers fill. Any other bound is a constant beside its
 * code.
 *
 * Limits are passed in as a value. The core imports only the type, and the code that opens a node,
 * a test or a simulation chooses the value, so that small limits reach every check.
 *
 * The relations between limits are asserted whenever a value is made. A change that breaks one
 * stops the process at startup, instead of corrupting something under load.
 */
import { maxOverheadBytes, assertBounds, describe, isPlainObject, shortened,
  MAX_NAME_CHARS } from './checks/arguments.js'

const KIB = 1024
const MIB = 1024 * KIB

const defaults = Object.freeze({
  /**
   * Bytes of a key. A key is sent with every write, and longer ones are almost always a mistake.
   */
  maxKeyBytes: 512,
  /** Bytes of a field name. Each message carries the field names that its records use. */
  maxFieldNameBytes: 128,
  /**
   * Fields that one write may set, and as many that it may unset. Each is compared with the fields
   * of the record.
   */
  maxFieldsPerWrite: 256,
  /** Nesting levels of a value. Values are validated recursively. */
  maxValueDepth: 16,
  /** Characters of a set element, which is repeated in each add and removal. */
  maxElementLength: 256,
  /**
   * Operations on counters, sets and similar fields in one write. Merging two writes compares each
   * operation of one with each of the other.
   */
  maxClaimsPerEntry: 128,
  /** Bytes of the `id` of an operation. Only a hash of it is stored. */
  maxIdBytes: 256,
  /**
   * How much longer than the timeout of its call the automatic id of an increment is kept. Half of
   * this allows for clock skew.
   */
  retryMarginMs: 30_000,
  /**
   * The operations of one incarnation on a counter, maximum or minimum are compacted once they take
   * this many entries. Each compaction delivers the record to consumers again.
   */
  minClaimsToCompact: 4,
  /** Operations in one summary. It is unpacked whole, when a delete or an expiry ends some. */
  maxRowsPerSummary: 2048,
  /**
   * Bytes of sequenced values in one write. This leaves room for its other operations. An update
   * of a document is stored in parts of this size.
   */
  maxSequencedBytes: 64 * KIB,
  /**
   * Bytes of a document, as `Y.encodeStateAsUpdate` gives it. A node does nothing else while Yjs
   * loads one.
   */
  maxDocumentBytes: 4 * MIB,
  /** Bytes of the updates of a document that wait for others. Yjs copies them for each new one. */
  maxWaitingUpdateBytes: 512 * KIB,
  /**
   * Bytes of one write. It must fit into one delta, and a delta into one message, with room to
   * spare.
   */
  maxEntryBytes: 256 * KIB,
  /**
   * Bytes of a record, which is read in one piece. Partitioned replicas may each fill a record, so
   * a message can hold twice as much.
   */
  maxRecordBytes: 40 * MIB,
  /** Entries that wait for the log of a shard. One more is logged without waiting for the timer. */
  maxPendingEntries: 2048,
  /** Bytes of one delta. With the envelope it stays below NATS's default max_payload of 1 MiB. */
  maxDeltaBytes: 512 * KIB,
  /**
   * Room in one message part beside the deltas of a batch: the envelope, numbers, and framing. A
   * batch of so many small deltas that their framing takes more goes in a second part.
   */
  maxBatchOverheadBytes: 64 * KIB,
  /** Runs of consecutive entries in one update. No correct node sends more. */
  maxRunsPerUpdate: 4_000_000,
  /**
   * Incarnations (runs of a node process) in the state vector of one shard: as many as can be
   * decoded. Each costs 10 bytes in every cursor of the shard. A limit of 4,096 would last only
   * three days for a node that loses its connection once a minute.
   */
  maxIncarnationsPerShard: 65_536,
  /**
   * The same, including retired incarnations that are not summarized yet. Background tasks keep
   * those to a few hundred.
   */
  maxKnownIncarnations: 65_536,
  /**
   * Unknown field kinds that a shard reports separately. Further ones from a faulty node are not.
   */
  maxUnknownCodes: 8,
  /**
   * Bytes of an update that is decoded in one piece, and of the last reply of a block transfer. It
   * limits how much may change in a shard during its transfer, not the size of the shard.
   */
  maxUpdateBytes: 64 * MIB,
  /**
   * Slots in one chunk of a log. Removing holes copies a whole chunk, which takes a few
   * microseconds.
   */
  maxSlotsPerChunk: 1024,
  /**
   * A chunk is packed once more than this share of its slots are holes, of 8 bytes each. That
   * copies three entries for each hole.
   */
  maxHoleShare: 0.25,
  /** A chunk is never packed for fewer holes than this. */
  minHolesToPack: 8,
  /**
   * A shard with more records emits `shard-large`, and again at each doubling. A new replica merges
   * a shard in one turn of the event loop.
   */
  warnRecordsPerShard: 131_072,
  /**
   * Keys in the first hash table of a secondary index. V8 rebuilds it in about 20 ms. Further keys
   * take two lookups.
   */
  maxKeysPerTable: 131_072,
  /** Shards per cache. Each costs about 2 KB in memory, beside its records. */
  maxShards: 65_536,
  /**
   * Merges in the lifetime of a cache. Each doubles the ids that a state vector can have for one
   * process, and the work of routing a delta from a node that missed the merges.
   */
  maxMerges: 8,
  /** Memory that the split or merge of a shard may use even if the budget is smaller. */
  minSplitRoomBytes: 64 * MIB,
  /**
   * Placement groups per cache: each is listed in a whole heartbeat, which must fit one message.
   */
  maxGroups: 1024,
  /** Replicas of one placement group: each takes every write, and compares it by heartbeats. */
  maxReplicas: 16,
  /** Caches of one node: their placement groups share one heartbeat message. */
  maxCaches: 16,
  /**
   * Caches that a node has a store of but does not run, at up to 84 bytes each in its heartbeats. A
   * node with more lists none.
   */
  maxShelvedCaches: 64,
  /**
   * Stores that a cache remembers, whether reachable or not, at 100 bytes or more each in memory
   * and on disk. That allows one for each node of a full cluster, and as many that have left.
   */
  maxRosterStores: 1024,
  /**
   * Consumer groups whose cursors one shard stores. All are checked before a tombstone is purged,
   * and each costs a cursor in memory and on disk. Unused groups expire
   * (`timing.consumerGroupIdleMs`), so only a program that generates group names reaches this
   * limit.
   */
  maxConsumerGroups: 4096,
  /** Concurrent handler calls, and attempts for one key. A higher number is surely a mistake. */
  maxHandlerCalls: 10_000,
  /** The default number of attempts before `handle` may give up on a key: 1.5 s of retries. */
  handlerAttempts: 5,
  /**
   * Removed or expired consumer groups that a shard remembers, so that a returning replica cannot
   * revive them and a returning consumer gets a reset. Each costs 50 bytes and a row in the store.
   * The oldest is dropped first.
   */
  maxForgottenGroups: 4096,
  /**
   * Bytes of a consumer group's name, which is stored with its cursor in each shard and sent with
   * each commit.
   */
  maxConsumerGroupBytes: 256,
  /** Bytes of a node's zone, and of its host: each travels in every heartbeat. */
  maxZoneBytes: 256,
  /** Other regions of a cache. Each is sent every change notification, and has its own backlog. */
  maxRegions: 8,
  /** Bytes of diffs in one reply to another region. Compressing them blocks the event loop. */
  maxRegionAnswerBytes: 512 * KIB,
  /**
   * A longer message to another region is not compressed, which bounds the size after
   * decompression.
   */
  maxCompressedBytes: 1024 * KIB,
  /**
   * The largest weight of a node; the least is its inverse. Beside a node of weight 1, a node of
   * the least weight gets about one of 1,024 placement groups.
   */
  maxWeight: 1000,
  /** How far in the future the timestamp of a write may be. A later one is refused. */
  maxFutureMs: 60_000,
  /**
   * How far beyond `maxFutureMs` a clock may run by incrementing versions, which allows a million
   * writes. A clock that is further ahead was wrong, and is reset.
   */
  maxBorrowedMs: 1000,
  /**
   * Keys of a cache whose versions may run ahead of a writer's clock, each by itself: a few MB.
   * With more than half as many, all keys may run ahead together until the clock catches up.
   */
  maxKeysAhead: 65_536,

  /** Expired records that one sweep removes before it yields: 3 ms, and more with indexes. */
  maxExpiredPerSweep: 512,

  /**
   * Bytes of one message part on the wire, below NATS's default max_payload (1 MiB) with room for
   * subject and headers.
   */
  maxPartBytes: 900 * KIB,
  /**
   * The smallest message size that a network must accept. The largest reply must fit into
   * `maxParts` such messages.
   */
  minMessageBytes: 64 * KIB,
  /** Bytes of one logical message: an answer that ends with two full records, and some room. */
  maxWholeMessageBytes: 85 * MIB,
  /** Parts of one logical message: enough for the largest one in the smallest parts. */
  maxParts: 1400,
  /**
   * Requests in flight on one connection. Further ones fail with TOO_BUSY. Batches of writes do not
   * count (see `maxWritesInFlight`), and neither do requests for a few missing deltas.
   */
  maxRequestsInFlight: 1024,
  /**
   * Read requests queued on a node, which is a few seconds of work. Further ones are refused at
   * once, and retried on another replica.
   */
  maxWaitingRequests: 4096,
  /**
   * Consumers of one process and cache that poll at the same time. Thousands woken by one
   * notification would fill a node's queue, and this many keep a nearby node busy.
   */
  maxAskingConsumers: 32,
  /** The same if the round trip is long: an eighth of that queue. */
  maxFarAskingConsumers: 512,
  /** Bytes of write batches queued on a node: a few seconds of work. Further ones are dropped. */
  maxWaitingWriteBytes: 64 * MIB,
  /**
   * Published delta batches one node keeps per placement group so that a peer can ask for a lost
   * one again.
   */
  maxResendBatches: 64,
  /** Bytes of those batches, over all placement groups of a cache. */
  maxResendBytes: 64 * MIB,
  /**
   * Bytes of batches that arrived after a missing one and are buffered until it is fetched, per
   * cache: some seconds of heavy writes. Beyond that, the oldest are dropped and fetched by later
   * repairs, which only catch up if they are much faster than the writes.
   */
  maxGapBufferBytes: 32 * MIB,
  /**
   * Bytes a reply to an anti-entropy request may carry before the peer has to ask for the rest. As
   * many bytes of cursors or state vectors go in one request.
   */
  maxDiffReplyBytes: 4 * MIB,
  /** Bytes requested from a node before its link is measured: under two seconds at 100 KB/s. */
  firstAnswerBytes: 128 * KIB,
  /** The fewest bytes requested at a time, however slow the link: about one block. */
  minAnswerBytes: 32 * KIB,
  /**
   * The approximate memory for the decoded blocks of one transfer, since a faulty node could send
   * forever. That is eight million retail records in one shard. A larger shard cannot get a new
   * replica.
   */
  maxTransferBytes: 2048 * MIB,
  /** A larger diff is fetched after the other placement groups, or beside their repairs. */
  maxPromptDiffBytes: 4 * MIB,
  /**
   * Round trips that a repair spends on its sketch. Under heavy writes no number may be enough, so
   * the next trip asks for the digest of each shard.
   */
  maxSymbolTrips: 3,
  /**
   * Elements of state vectors that a node tries out to save a round trip: a millisecond of work.
   */
  maxGuessedVectorElements: 4096,
  /**
   * Requests that wait for the repair rate limit. A cache has about three for each node that it is
   * behind. A further one fails, and is repeated after a later heartbeat.
   */
  maxRepairWaiters: 4096,
  /**
   * Bytes of small diffs or batches that a repair merges at once: a quarter of the largest delta.
   */
  maxMergedAtOnceBytes: 128 * KIB,
  /** Diffs or batches that a repair merges at once, since each may open a shard. */
  maxMergedAtOnce: 32,
  /** Entries, field states or keys in one step of a long task: a millisecond or two. */
  maxItemsPerStep: 512,
  /** Steps in one turn of the event loop, even if the clock does not advance. */
  maxStepsPerTurn: 256,
  /**
   * Items of one request between nodes or to one: shards, placement groups, committed cursors, keys
   * of a get.
   */
  maxItemsPerRequest: 4096,
  /**
   * Cursors in one commit or one delta batch. The receiver merges them in one turn of 5 to 10 ms.
   */
  maxCursorsPerCommit: 512,
  /**
   * Cursors of one call that are in flight at once. The call gets its default timeout for each such
   * set.
   */
  maxCursorsInFlight: 2048,
  /**
   * Shards checked for purgeable tombstones at a time, with one request to each replica and one
   * pass over their records.
   */
  maxShardsPerCollection: 64,
  /**
   * Incarnations that a shard keeps listing for consumer groups that have not read all their
   * writes. Beyond that, those groups are reset, because each incarnation costs every cursor 10
   * bytes.
   */
  maxWaitingIncarnations: 256,
  /**
   * Ended incarnations that may have live entries in a shard. Beyond that, the entries of the
   * smallest ones are rewritten. Fewer make cursors shorter, but redeliver unchanged records more
   * often.
   */
  maxEndedIncarnations: 24,
  /** The speed of the scrub of a cache. An entry counts for 128 bytes more than it has. */
  maxScrubBytesPerMs: 16 * KIB,
  /**
   * Checksums of one shard in a scrub, 8 bytes each. With more, concurrent writes invalidate fewer.
   */
  maxScrubBuckets: 16_384,
  /**
   * Records that may be written during one pass of the scrub. They are all checked in one time
   * slice.
   */
  maxScrubMovedKeys: 4096,
  /** Passes over a shard in one comparison. Then the status says that it was not compared. */
  maxScrubAttempts: 8,
  /**
   * Records of a shard that are tracked individually as copies. With more, all its records count as
   * copies.
   */
  maxCopiedKeys: 64,
  /** Records that the scrub replaces in one turn. */
  maxScrubRepairedRecords: 256,
  /**
   * Retired incarnations that are summarized in one state vector element, counting the previous
   * summary.
   */
  membersPerEra: 17,
  /**
   * Summaries of retired writers whose members a shard remembers: 8,192 incarnations in 60 KB. The
   * old entries of a store that was away for longer look new, and only compacted tombstones hide
   * them.
   */
  maxEras: 512,
  /**
   * Compacted tombstones in a page on disk, at 33 bytes each. A lookup reads one page. SQLite
   * leaves space unused around blobs of 2 to 4 KiB, so a compressed page has to be larger.
   */
  maxTombstonesPerPage: 192,
  /** Pages of compacted tombstones that a compaction reads in one step. */
  maxTombstonePagesPerStep: 32,
  /** Pages of compacted tombstones that a cache keeps in memory after a lookup. */
  maxCachedTombstonePages: 256,
  /** Compacted tombstones in one reply to a peer, another region or an export. */
  maxTombstonesPerReply: 4096,
  /**
   * Departing placement groups that one handover step checks. Each costs its new replicas a
   * request.
   */
  maxHandOversPerStep: 32,
  /**
   * How often one step asks a replica for the writes made while a placement group was fetched. Each
   * reply leaves out those of one round trip. The next step continues.
   */
  maxCatchUpRounds: 5,
  /** Replicas that one task asks in parallel. Each may send `maxDiffReplyBytes` at once. */
  maxPeersAtOnce: 4,
  /**
   * Bytes of incomplete messages on one connection: enough for two of the largest. The oldest
   * message is given up for a new one.
   */
  maxPartialBytes: 160 * MIB,
  /**
   * Bytes handed to a NATS connection and not yet confirmed by a flush. The buffer of the
   * connection itself has no bound.
   */
  maxUnflushedBytes: 32 * MIB,
  /**
   * A reply up to this size, such as that to a read of one record, does not wait behind larger
   * ones.
   */
  maxSmallReplyBytes: 64 * KIB,
  /**
   * Bytes of large replies that a process has in its send buffer. A heartbeat waits behind them,
   * which at 1 MB/s takes one of the three seconds of the failure timeout.
   */
  maxReplyAheadBytes: MIB,
  /**
   * Bytes of replies queued in one process: a dozen full poll pages, or one reply of any size.
   * Beyond that, the client is told to retry.
   */
  maxWaitingReplyBytes: 64 * MIB,
  /** Attempts to send one part of a reply while other messages fill the send buffer. */
  maxReplyTries: 10,
  /**
   * Bytes of one subject. A NATS command with two subjects must stay below the server's
   * max_control_line (4 KiB), or the server closes the connection.
   */
  maxSubjectBytes: 1024,
  /**
   * Subjects whose subscriptions an in-process network remembers. Reply subjects are all different,
   * so the memory must end somewhere.
   */
  maxRememberedSubjects: 4096,
  /**
   * Nodes in a cluster. Heartbeats of further nodes are refused and counted. Every node receives
   * two heartbeats a second from each other node.
   */
  maxMembers: 512,
  /**
   * Incarnations whose last heartbeat is kept for decoding their next partial one: those of a full
   * cluster, and as many that have just ended.
   */
  maxHeartbeatBases: 1024,
  /** Nodes that an error lists when it says whose clocks it compared. */
  maxNodesNamed: 8,
  /**
   * Characters that a process keeps of its name after another process took it. It appends its
   * incarnation id, and hands over its data under that name.
   */
  maxLostNameChars: 50,
  /**
   * Unreachable nodes whose last start time a process remembers, at about 100 bytes each. All nodes
   * of a cluster may become unreachable at once.
   */
  maxSilentNames: 512,
  /**
   * Node names whose last start time one heartbeat lists, at up to 75 bytes each. Only joining
   * nodes are listed, since few are replaced at a time and a heartbeat must fit one message. A
   * hello also addresses up to this many nodes by name, or else all.
   */
  maxNamesReported: 64,
  /**
   * Unacknowledged writes per cache in one process. Their batches wait for replicas, so they do not
   * count toward `maxRequestsInFlight`. An abandoned write counts until its batch has finished.
   * Writes that follow others of their key may double the number.
   */
  maxWritesInFlight: 16_384,
  /**
   * Records in one `putMany`. They are validated in one turn, and four such calls fit in flight.
   */
  maxRecordsPerCall: 4096,
  /**
   * Bytes of unacknowledged writes per cache in one process, so that large ones cannot fill the
   * memory.
   */
  maxWriteBytesInFlight: 256 * MIB,
  /**
   * Memory for writes queued behind those in flight, per cache in one process: a burst of nearly
   * half a million small ones. Further writes reject with TOO_BUSY.
   */
  maxQueuedWriteBytes: 256 * MIB,
  /**
   * Bytes of writes that one cache of a process sends before it waits for replies. Heartbeats and
   * other calls queue behind them, for under 0.1 s on one machine and nearly a second at 100
   * Mbit/s. One batch has about 100 kB.
   */
  maxWriteBytesAhead: 8 * MIB,
  /**
   * Failed writes that the error of a flush names by their keys: enough to see what they have in
   * common. All are counted.
   */
  maxFailedKeys: 16,
  /**
   * Distinct error codes that a flush and the warnings track. There are about twenty, but a faulty
   * node may send any others.
   */
  maxFailureCodes: 32,
  /**
   * How often a rejected write gets a later timestamp. Once is enough for clock skew. After that it
   * is taken as it is, because others may keep writing the record.
   */
  maxRestamps: 3,
  /**
   * Writes or operations in one batch. The replica applies them in one turn of a few milliseconds.
   */
  maxWritesPerBatch: 1024,
  /**
   * Writers that can alternate on a record and still be coalesced. Each put looks back this far.
   */
  maxCoalescedFeeds: 8,
  /**
   * Trace contexts that a replica keeps per record, and so the links of one delivery. The latest
   * are kept, so that a hot key cannot use up the memory.
   */
  maxTracesPerRecord: 8,
  /** The same for all records of a cache. At least the latest half of them is always kept. */
  maxTraceNotes: 65_536,
  /**
   * Trace contexts that a replica accepts between two flushes. They are sent with one delta batch.
   */
  maxTracesPerFlush: 8192,
  /**
   * Trace contexts that a consumer remembers having delivered, while it is behind in their shards.
   */
  maxGivenTraces: 16_384,
  /** Links of the span of a batch. The SDKs of OpenTelemetry keep as many by default. */
  maxLinksPerSpan: 128,
  /**
   * Writers that a replica remembers in order to ignore duplicate batches. Each cache of a process
   * counts as one. Fewer write to one node within a minute. A further writer gets no reply until
   * there is room.
   */
  maxRememberedWriters: 65_536,
  /**
   * Writes per cache that wait for other replicas to confirm: as many as four processes may have in
   * flight (`maxWritesInFlight`).
   */
  maxAckWaiters: 65_536,

  /**
   * Stored deltas of a shard before they are compacted into a snapshot, whatever their size. A
   * large shard may have more.
   */
  maxStoredDeltas: 512,
  /**
   * A shard is compacted when its deltas outgrow its snapshot, but never for fewer bytes than this,
   * or twice this among many shards.
   */
  minStoredDeltaBytes: 8 * KIB,
  /**
   * The same for a shard that only grows, by large deltas, since compacting it would free nothing.
   */
  minGrowingTailBytes: 512 * KIB,
  /**
   * Bytes of already compacted deltas that may stay in a store. Beyond that, they are kept below
   * twice the live ones, by rewriting the rows that hold them.
   */
  minDeadDeltaBytes: 4 * MIB,
  /**
   * Shards that one flush compacts while writers wait. With 8, the compaction of 4,200 shards fell
   * behind the writers, and the file was twice as large.
   */
  maxSnapshotsPerFlush: 32,
  /**
   * Bytes of a block of a snapshot; a larger entry is a block by itself. The driver reads no part
   * of a blob, so a get from disk reads this many. A compaction makes a block in about a
   * millisecond.
   */
  maxBlockBytes: 64 * KIB,
  /**
   * The same for a large shard on a node whose records do not all fit into memory. Small blocks
   * make gets from disk several times as fast, and compactions and the file somewhat more costly.
   */
  maxColdBlockBytes: 8 * KIB,
  /** Unstored bytes at which compaction pauses, because durable writes queue behind them. */
  maxCompactAheadBytes: MIB,
  /** Blocks and key pages after which a page of changes from disk ends: each takes up to 0.6 ms. */
  maxBlockReadsPerPage: 64,
  /**
   * Records in a partially loaded shard, and entries or field states of one record. They are loaded
   * in one turn, at about 3 µs each. For more, the whole shard is loaded.
   */
  maxExcerptItems: 1024,
  /**
   * A cold shard up to this size in memory, or an eighth of the budget, is loaded whole for a scan
   * or a background task. A larger one is read in passes, which takes longer.
   */
  minGuestBytes: 4 * MIB,
  /**
   * Concurrent cold reads of a cache for calls, and as many for each reply to another node. A
   * commit waits behind one read of each.
   */
  maxColdReads: 16,
  /** Shards that a cache loads at once. Half of the slots are reserved for waiting callers. */
  maxHydrations: 16,
  /**
   * No load starts while the running ones take this much memory, which the budget does not count
   * yet.
   */
  maxHydratingBytes: 16 * MIB,
  /**
   * Uncompacted deltas of a cold shard, or one per KiB of its snapshot. A get reads each in about
   * 30 µs.
   */
  maxColdDeltas: 32,
  /**
   * Uncompacted deltas at which an idle node compacts them, since a restart takes 10 µs for each.
   */
  maxCalmDeltas: 8192,
  /**
   * Startup verifies and reads a whole store up to this size, in about a second. Of a larger one it
   * reads only shard metadata.
   */
  maxCheckedStoreBytes: 8 * MIB,
  /**
   * Bytes beyond the memory budget, or a tenth of that, at which writers are slowed. At eight times
   * as many, writes are refused while the store fails.
   */
  minPressureBytes: 4 * MIB,
  /** Non-register fields that a snapshot lists. With more, it marks every field as possibly one. */
  maxClaimedFields: 64,
  /**
   * Bytes of one commit to a store, and of one page that is read back. SQLite writes them in about
   * 10 ms, which the write of a setting may have to wait. A larger blob is committed by itself.
   */
  maxCommitBytes: 512 * KIB,
  /**
   * Snapshots and cursors in one commit to a store, for the same reason. Each takes its own page,
   * and costs SQLite 0.14 ms.
   */
  maxCommitBlobs: 128,
  /**
   * Damaged blobs, and the blobs after them, that a store keeps for salvage. The oldest are dropped
   * first. They take no more space than before the damage. Blobs that are quarantined at startup
   * may exceed this limit.
   */
  maxQuarantinedBlobs: 1024,
  /**
   * Pages (of 4 KiB) in the write-ahead log that trigger a checkpoint, which takes 7 ms with its
   * fsyncs. A store on its own thread checkpoints four times as many at once.
   */
  maxWalPages: 250,
  /**
   * If a large batch grew the write-ahead log beyond this, the file is truncated after the next
   * checkpoint.
   */
  maxIdleWalBytes: 16 * MIB,
  /**
   * Pages that SQLite keeps of each store, beside the memory budget: those of a commit, and the
   * inner ones of its tables. The system caches the others. The driver's default is 16 MB.
   */
  maxStoreCacheBytes: 2 * MIB,
  /**
   * Disk space that a store reserves for the list of known stores, which must be written even on a
   * full disk. The list has hundreds of kilobytes in the largest cluster (`maxRosterStores`).
   */
  spareDiskBytes: MIB,
  /**
   * The list of the pages that changed during a backup: a million of them, or 2 to 4 GiB. A store
   * removes a longer one, because the backup may have been killed.
   */
  maxTrailBytes: 8 * MIB,
  /** Passes in which a backup catches up with its node. One that is faster needs a few. */
  maxCopyPasses: 64,
  /** Passes among them that copy all pages, because the changed ones are not known. */
  maxWholeCopies: 4,
  /**
   * Items that a `store` command lists per cache, such as findings, so that they fit on a screen.
   */
  maxStoreReportItems: 10,

  /** Records one poll returns at most: the consumer has them all in memory at once. */
  maxPollLimit: 10_000,
  /** Shards one poll or scan names: enough to fill a batch from many nearly quiet shards. */
  maxShardsPerPoll: 256,
  /**
   * Keys whose last state a consumer with `skipUnchanged` remembers, in 12 bytes each. The others
   * may be delivered unchanged.
   */
  maxDeliveredStates: 1_048_576,
  /**
   * Keys whose last delivery a consumer with `minIntervalMs` remembers. If it delivers more within
   * one interval, the oldest may come again early.
   */
  maxRecentKeys: 262_144,
  /** Changes that wait in a consumer for `minIntervalMs`. It stops polling at this many. */
  maxHeldChanges: 65_536,
  /** Bytes of records in one poll reply: it ends early rather than growing past this. */
  maxPollReplyBytes: 4 * MIB,
  /**
   * A larger record gets its own poll reply, so that no other records wait for it or fail with it.
   */
  largeRecordBytes: 512 * KIB,
  /**
   * Entries that a poll skips because their records were already delivered: about 5 ms. Then the
   * page ends, and may be empty.
   */
  maxPassedPerPoll: 20_000,
  /**
   * The newest unread entries of a shard that are hashed and sorted for a page of a slow consumer,
   * and as many older ones: a few milliseconds. The others are still read later.
   */
  maxRotatedEntries: 4096,
  /** Keys one call may read: all the records are in memory at once. */
  maxKeysPerRead: 10_000,
  /**
   * Keys of one get request. The node that answers does nothing else meanwhile. The answer ends
   * early at maxPollReplyBytes.
   */
  maxKeysPerGet: 256,
  /** Get requests that one call sends at the same time. Their answers share maxPollReplyBytes. */
  maxGetsInFlight: 8,
  /** Records one scan page may hold; a node ends it at maxQueryCandidates before that. */
  maxScanPage: 10_000,
  /**
   * Indexed fields of a cache: each costs every record that has the field about 100 bytes, and
   * every change of it half a microsecond.
   */
  maxIndexes: 16,
  /** Values one `in` lists: each is looked up in the index, or compared with. */
  maxQueryInValues: 1024,
  /**
   * Bytes of the values one query compares with. The query travels in one message part, and is
   * sent again with every page.
   */
  maxQueryBytes: 256 * KIB,
  /** Records one page of a query holds: all are in memory at once, at both ends. */
  maxQueryPage: 10_000,
  /**
   * Records that a node checks in one shard before it ends a page of a scan or query. That blocks
   * the event loop for about 5 ms, twice as long in a shard of 100,000 records, and 30 ms before
   * the code has warmed up.
   */
  maxQueryCandidates: 2500,
  /**
   * Records that a query checks before it yields to other work. It finishes the current shard
   * first, which may add `maxQueryCandidates` and `MAX_UNINDEXED_KEYS`.
   */
  maxQueryRecordsPerTurn: 500,
  /**
   * Keys of one shard that a page goes through, in a millisecond or two. Beyond that, the keys are
   * sorted once for all pages.
   */
  maxKeysPerPage: 8192,
  /**
   * Records that a scan or query yields to its caller between two checks of the clock. Nothing else
   * runs while the caller's loop works on them.
   */
  maxRecordsPerPiece: 250,
  /**
   * Consumers and consumer groups that the status of a cache lists, since a person reads it and
   * each is a line of metrics. Also the shards or placement groups that one consumer event names.
   */
  maxStatusItems: 256,
  /** Requests that the public API of a node works on at a time. A waiting poll is one of them. */
  maxApiRequests: 4096,
  /** Bytes of those requests. Parsed JSON takes several times as much. */
  maxApiRequestBytes: 32 * MIB,
  /**
   * Consumers that a node runs for clients of its API. Each may hold a batch and its last reply.
   */
  maxApiSessions: 512,
  /** Connections to `millpond serve`. Each may be a watch, which holds a batch. */
  maxHttpApiConnections: 1024,
  /** Nodes that a dashboard asks in one interval. It asks those of a larger cluster less often. */
  maxDashboardNodes: 32,
  /** Writes per second that a node counts by key. Of more, it takes a random sample. */
  maxHotKeySamplesPerSecond: 2000,
  /** Replays of dead letters that wait at a coordinator, or a member. A person asks for each. */
  maxWaitingReplays: 64,
  /** The hottest keys that a node reports, and that a dashboard shows. */
  maxHotKeys: 10,
  /** Incarnations whose node names a store keeps, about 20 bytes each. */
  maxWriterNames: 1024,
  /** Records on one page of a dashboard: a person reads them. */
  maxDashboardRecords: 50,
  /** Requests to replicas for one such page. Empty shards would otherwise keep it waiting. */
  maxDashboardScans: 64,
  /** Shards named in one hint, about 3 bytes each; more make several hints. */
  maxShardsPerHint: 8192,

  /**
   * Bytes of one row the command line reads. It holds the largest entry with all its quoting; a
   * quote left open costs no more.
   */
  maxRowBytes: MIB,
  /**
   * Rows that `ingest` has handed over and that are not confirmed yet: half of maxWritesInFlight,
   * so none waits in the cache for their number; if one would for their bytes, `ingest` waits.
   */
  maxUnconfirmedRows: 8192,
  /** Bytes of a message that a bridge parses. It is what Kafka and NATS carry by default. */
  maxBridgeMessageBytes: MIB,
  /**
   * The default number of records after which a Source sends a checkpoint barrier. A database sink
   * holds them all at once.
   */
  maxRecordsPerMark: 10_000,
  /** Items that an AsyncMap works on at once, by default: four full requests to a replica. */
  maxOpenItems: 1024
})

export type Limits = { readonly [name in keyof typeof defaults]: number }

/** The length of an incarnation id: 32 bits in base 36. */
const INCARNATION_CHARS = 7

/** The only limit that is a fraction. */
const SHARE = 'maxHoleShare'

/** The limits that are whole numbers. */
const COUNTS = Object.keys(defaults).filter(name => name !== SHARE)

/** The default limits of every node, client and tool. The object is frozen. */
export const limits: Limits = Object.freeze(defaults)
assertLimits(limits)

/**
 * The default limits with some of them replaced. Use the same limits on all nodes and clients of a
 * cluster, because a node refuses what another one wrote under larger limits.
 * @param overrides whole numbers from 1 up, except `maxHoleShare`, which is between 0 and 1
 * @throws TypeError that names the invalid limit, or the limits that contradict each other
 */
export function limitsWith (overrides: Partial<Limits>): Limits {
  if (!isPlainObject(overrides)) {
    throw new TypeError(`limitsWith takes an object of limits, got ${describe(overrides)}`)
  }
  const chosen = { ...limits, ...overrides }
  assertLimits(chosen)
  return Object.freeze(chosen)
}

/**
 * Checks the value of each limit, and the relations between them.
 * @throws TypeError that names the invalid limit, or the relations that do not hold
 */
export function assertLimits (l: Limits): void {
  assertBounds(l, COUNTS)
  for (const name of Object.keys(l)) {
    if (!Object.hasOwn(defaults, name)) {
      throw new TypeError(`limits.${shortened(name)} is not a known limit`)
    }
  }
  const broken = [
    [l.maxHoleShare > 0 && l.maxHoleShare < 1 && l.maxSlotsPerChunk >= 2,
      'maxHoleShare must be between 0 and 1, and maxSlotsPerChunk at least 2'],
    [
      maxOverheadBytes(l) + l.maxSequencedBytes +
        l.maxClaimsPerEntry * (l.maxElementLength * 3 + l.maxFieldNameBytes + 64) <=
      l.maxEntryBytes,
      'maxEntryBytes must cover a key, maxSequencedBytes and maxClaimsPerEntry set elements'
    ],
    [l.maxEntryBytes * 2 <= l.maxDeltaBytes, 'maxDeltaBytes must be at least twice maxEntryBytes'],
    [l.maxDeltaBytes + l.maxBatchOverheadBytes <= l.maxPartBytes,
      'maxPartBytes must be at least maxDeltaBytes + maxBatchOverheadBytes'],
    [l.maxUpdateBytes + l.maxDiffReplyBytes <= l.maxWholeMessageBytes,
      'maxWholeMessageBytes must be at least maxUpdateBytes + maxDiffReplyBytes'],
    [l.maxDocumentBytes * 4 <= l.maxRecordBytes,
      'maxRecordBytes must be at least 4 times maxDocumentBytes'],
    [l.maxEntryBytes * 4 <= l.maxRecordBytes,
      'maxRecordBytes must be at least 4 times maxEntryBytes'],
    [l.maxRecordBytes * 2 + l.maxPollReplyBytes <= l.maxWholeMessageBytes,
      'maxWholeMessageBytes must be at least twice maxRecordBytes + maxPollReplyBytes'],
    [l.maxKeyBytes * 8 <= l.maxEntryBytes, 'maxEntryBytes must be at least 8 times maxKeyBytes'],
    [l.maxPartialBytes >= l.maxWholeMessageBytes,
      'maxPartialBytes must be at least maxWholeMessageBytes'],
    [l.maxHeartbeatBases > l.maxMembers, 'maxHeartbeatBases must be more than maxMembers'],
    [l.maxGroups <= l.maxShards, 'maxShards must be at least maxGroups'],
    [l.maxEntryBytes * 2 <= l.maxRowBytes, 'maxRowBytes must be at least twice maxEntryBytes'],
    [l.maxEntryBytes <= l.maxPollReplyBytes, 'maxPollReplyBytes must be at least maxEntryBytes'],
    [l.maxKeysPerGet <= l.maxItemsPerRequest, 'maxItemsPerRequest must be at least maxKeysPerGet'],
    [l.maxShardsPerCollection <= l.maxItemsPerRequest,
      'maxItemsPerRequest must be at least maxShardsPerCollection'],
    [l.maxCursorsPerCommit <= l.maxItemsPerRequest,
      'maxItemsPerRequest must be at least maxCursorsPerCommit'],
    [l.maxQueryBytes < l.maxPartBytes, 'maxPartBytes must be more than maxQueryBytes'],
    [l.maxIncarnationsPerShard <= l.maxKnownIncarnations,
      'maxKnownIncarnations must be at least maxIncarnationsPerShard'],
    [l.membersPerEra >= 2 && l.membersPerEra * 32 <= l.maxDeltaBytes,
      'membersPerEra must be from 2 to maxDeltaBytes / 32'],
    [l.maxQuarantinedBlobs > l.maxStoredDeltas,
      'maxQuarantinedBlobs must be more than maxStoredDeltas'],
    [l.minClaimsToCompact >= 2, 'minClaimsToCompact must be at least 2'],
    [l.maxWriteBytesAhead + l.maxReplyAheadBytes <= l.maxUnflushedBytes / 2,
      'maxUnflushedBytes must be at least twice the sum of maxWriteBytesAhead and ' +
      'maxReplyAheadBytes'],
    [l.maxRosterStores > l.maxMembers, 'maxRosterStores must be more than maxMembers'],
    [l.maxSilentNames >= l.maxMembers, 'maxSilentNames must be at least maxMembers'],
    [l.maxLostNameChars + 1 + INCARNATION_CHARS <= MAX_NAME_CHARS,
      'maxLostNameChars must leave room in a node name for an incarnation id'],
    [l.maxResendBatches >= 2, 'maxResendBatches must be at least 2'],
    [
      l.minMessageBytes <= l.maxPartBytes && l.maxParts < 2 ** 16 &&
      l.maxWholeMessageBytes * 1.01 <= l.minMessageBytes * l.maxParts,
      'minMessageBytes must not exceed maxPartBytes, maxParts must be below 65536, and ' +
      'minMessageBytes * maxParts must exceed maxWholeMessageBytes by 1%'
    ]
  ].filter(([holds]) => holds !== true).map(([, rule]) => rule)
  if (broken.length > 0) throw new TypeError(`limits contradict each other: ${broken.join('; ')}`)
}
