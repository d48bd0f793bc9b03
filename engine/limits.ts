/**
 * Every bound on what enters, waits, is kept or is sent, with its reason. Code elsewhere names such
 * a bound from here and never invents one. A number that a format, a platform or the shape of a
 * port fixes stands beside the code that it describes. So do the size of the pieces that one loop
 * works in, the length at which a message cuts a text that it quotes, and the size of a table that
 * only saves work and that the whole process shares.
 *
 * The bounds are a value that is passed in: code of the core imports only the type, and what opens
 * a node, a test or a simulation chooses the value. So small bounds reach every check.
 *
 * The relations between bounds are asserted where a value is made: a change that breaks one stops
 * the process at start instead of corrupting something under load.
 */
import { maxOverheadBytes } from './base/entry-overhead.js'
import { assertBounds } from './checks/bounds.js'
import { describe, isPlainObject, shortened } from './checks/plain.js'
import { MAX_NAME_CHARS } from './checks/names.js'
import { intervals } from './timing.js'

const KIB = 1024
const MIB = 1024 * KIB

const usual = Object.freeze({
  /**
   * Keys are held once per live record and travel with every entry; longer ones are almost always a
   * mistake.
   */
  maxKeyBytes: 512,
  /** Field names travel with every message, once for all records in it that have the same. */
  maxFieldNameBytes: 128,
  /**
   * Fields that one write sets, and as many that it unsets: admission compares them with those of
   * the record one by one.
   */
  maxFieldsPerWrite: 256,
  /** Nested values are walked recursively when they are checked. */
  maxValueDepth: 16,
  /** Characters of an element of a set: it is repeated in each add and remove. */
  maxElementLength: 256,
  /**
   * Claims of one entry, about counters, sets and the like. Where two entries have to do with each
   * other, each claim of one is compared with each of the other.
   */
  maxClaimsPerEntry: 128,
  /** Bytes of the id of an operation: a hash of it is kept. */
  maxIdBytes: 256,
  /**
   * How long the id of an increment is remembered: ten minutes longer than a call may take, with
   * all its attempts.
   */
  idMemoryMs: 70 * 60_000,
  /**
   * A holder remembers an operation for at least half of this time, in case that a reset arrives
   * which is dated before it. Half of it is longer than messages take between nodes that hear each
   * other. Longer saves more operations after a cut, and costs memory.
   */
  recentOperationsMs: 10_000,
  /**
   * Operations that one cache remembers, over all its shards: about 256 bytes each, and several
   * times that with the longest keys. One with a large value counts as several.
   */
  maxRecentOperations: 65_536,
  /**
   * Records without nested values that one cache keeps decoded once they were read, over all its
   * shards: with ten fields each, about 80 MB in all. Where more are read in turn, each is decoded
   * anew, which takes seven times as long.
   */
  maxDecodedRecords: 131_072,
  /** Bytes of values of such a record: a larger one is decoded each time. */
  maxDecodedBytes: 1024,
  /**
   * Increments whose ids one owner remembers in a counter. Each is a claim of its own, and is
   * compared with every other claim of its counter.
   */
  maxIdsPerCounter: 1024,
  /**
   * Bytes of the values of sequenced fields in one entry. The bound leaves room for the other
   * claims of the entry.
   */
  maxSequencedBytes: 64 * KIB,
  /** One entry must fit into one delta, and one delta into one message, with room to spare. */
  maxEntryBytes: 256 * KIB,
  /**
   * Bytes of a record, which is read in one piece (record/entry-size.ts). Holders that do not hear
   * each other may each fill a record: a message holds twice as much.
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
  /**
   * Runs in one update. A delta may have many small runs, but no honest peer sends more than this.
   */
  maxRunsPerUpdate: 4_000_000,
  /**
   * Incarnations (process lives) one shard may name in its state vector: as many as can be read
   * back. Each costs 10 bytes in every cursor of the shard. With 4,096 a node that loses its
   * connection once a minute had reached the end in three days.
   */
  maxIncarnationsPerShard: 65_536,
  /**
   * The same with the retired ones that are in no era yet. Upkeep holds them to a few hundred.
   */
  maxKnownIncarnations: 65_536,
  /**
   * Codes of unknown kinds of fields that a shard reports each by itself. A peer that makes up more
   * of them gets no more attention.
   */
  maxUnknownCodes: 8,
  /**
   * Bytes of an update that is decoded in one piece, and of the last answer of a transfer in
   * blocks. It bounds what may change in a shard while that travels, and not the shard.
   */
  maxUpdateBytes: 64 * MIB,
  /**
   * Slots of one chunk of a log. So many are copied at once to take holes out: a few microseconds
   * of work.
   */
  maxSlotsPerChunk: 1024,
  /**
   * A chunk is packed when more than this share of its slots are holes of 10 bytes each. So for
   * each hole three entries are copied ...
   */
  maxHoleShare: 0.25,
  /** ... but never for fewer holes than this. */
  minHolesToPack: 8,
  /**
   * A shard of more records than this reports itself as large, and again at each doubling. A new
   * replica merges it in one turn.
   */
  warnRecordsPerShard: 131_072,
  /**
   * Keys in the first table of an index (large-map.ts). V8 makes it anew in about 20 ms. A
   * further key takes two lookups.
   */
  maxKeysPerTable: 131_072,
  /** Shards per cache. Each costs a Y.Doc (about 2.5 KB when empty). */
  maxShards: 65_536,
  /**
   * Merges in the life of a cache. Each doubles the ids that a vector can have of one process,
   * and the ways on which the delta of a node that has missed them is parted (ADR 84).
   */
  maxMerges: 8,
  /** A split or merge of a shard may take so much memory also where the budget is smaller. */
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
   * Caches that a node has a store of and runs without, up to 84 bytes each in its heartbeats: four
   * times as many as it can run. A node with more names none.
   */
  maxShelvedCaches: 64,
  /**
   * Stores that a cache is remembered to have had, in view or not: some 100 bytes each in memory
   * and in the store, and more for those that have something. All members of a view have one, and
   * as many may have gone.
   */
  maxRosterStores: 1024,
  /**
   * Consumer groups whose cursors one shard remembers: all of them are looked at before a tombstone
   * is dropped, and each costs a cursor in memory and on disk. Groups that nobody uses expire
   * (timing.consumerGroupIdleMs), so only a program that makes up names comes to so many.
   */
  maxConsumerGroups: 4096,
  /** Members of one consumer group. Each beats four times a second, and a quarter may have work. */
  maxGroupMembers: 1024,
  /** Nodes that a member tells its beginning. Two have one in common, though one is silent. */
  maxBeginningNodes: 3,
  /** Calls of a handler at a time, and attempts for one key. More is surely a mistake. */
  maxHandlerCalls: 10_000,
  /** Calls for a failing key before a handling may give it up, by default: 1.5 s of retries. */
  handlerAttempts: 5,
  /** Enough for a failover. A cache that is not there must not hold a drain for ever. */
  maxDeadLetterRetries: 3,
  /** Of the reason in a dead letter. An error may quote a whole record. */
  maxReasonCharacters: 1000,
  /**
   * Consumer groups that were forgotten or have expired, and of which one shard knows that: no
   * replica that was away brings them back, and one that returns is told. 50 bytes each, and a row
   * of the store. One more takes the place of the first.
   */
  maxForgottenGroups: 4096,
  /**
   * Bytes of the name of a consumer group: it stands beside its cursor in each shard, in memory, on
   * disk and in each commit.
   */
  maxConsumerGroupBytes: 256,
  /** Bytes of a node's zone, and of its host: each travels in every heartbeat. */
  maxZoneBytes: 256,
  /** Other regions that a cache is linked to: each is sent every offer, and keeps a backlog. */
  maxRegions: 8,
  /** Bytes of diffs in one answer to another region: they are compressed in one turn (ADR 86). */
  maxRegionAnswerBytes: 512 * KIB,
  /** Questions of one other region that a node works on. Each of its nodes has four at most. */
  maxRegionQuestions: 1024,
  /** A shorter message to another region is not compressed: it would save a few bytes (ADR 86). */
  minCompressedBytes: 256,
  /** A longer message to another region is not compressed: kilobytes could unfold without end. */
  maxCompressedBytes: 1024 * KIB,
  /**
   * The largest weight of a node; the least is its inverse. Beside a node of weight 1, a node of
   * the least weight gets about one of 1,024 placement groups.
   */
  maxWeight: 1000,
  /** A write whose version lies further ahead than this is refused where it enters (D2). */
  maxFutureMs: 60_000,
  /**
   * Versions that a clock borrows one by one from the future may go so far beyond maxFutureMs: a
   * million writes. A clock that is further ahead was wrong, and begins anew.
   */
  maxBorrowedMs: 1000,
  /**
   * Keys of a cache whose versions may run ahead of a writer's clock, each by itself: a few MB.
   * With more than half as many, all keys may run ahead together until the clock catches up.
   */
  maxKeysAhead: 65_536,
  /**
   * An event dated by the writer's clock is raised above the write before it. The last write of at
   * least so many keys is remembered for that. Few, so they die young.
   */
  minRecentWrites: 512,
  /** The same while the writer's clock is behind the versions of its writes: a few MB. */
  maxRecentWrites: 32_768,
  /** Keys whose raises are remembered, and raises of each: at most about 5 MB. */
  maxRaisedKeys: 4096,
  maxRaisesPerKey: 16,

  /** Expired records one sweep writes down before it pauses: 3 ms, and more with indexes. */
  maxExpiredPerSweep: 512,

  /**
   * Bytes of one message part on the wire, below NATS's default max_payload (1 MiB) with room for
   * subject and headers.
   */
  maxPartBytes: 900 * KIB,
  /**
   * Bytes of a message that a network takes, at the least: the largest answer must fit into
   * maxParts of them.
   */
  minMessageBytes: 64 * KIB,
  /** Bytes of one logical message: an answer that ends with two full records, and some room. */
  maxWholeMessageBytes: 85 * MIB,
  /** Parts of one logical message: enough for the largest one in the smallest parts. */
  maxParts: 1400,
  /**
   * Logical messages that one connection may be putting together at the same time. More of them are
   * messages that lost a part: the oldest is given up.
   */
  maxPartialMessages: 64,
  /**
   * Requests one connection may have in flight; more fail with TOO_BUSY. Batches of writes do
   * not count, because maxWritesInFlight bounds them, nor do questions for a few missing deltas.
   */
  maxRequestsInFlight: 1024,
  /**
   * Requests of readers that wait in a node for their turn of the event loop: a few seconds of
   * work. More are refused at once, and tried elsewhere.
   */
  maxWaitingRequests: 4096,
  /**
   * Consumers of one process and cache that ask at the same time. Thousands that one hint wakes
   * would fill the queue of a node; these keep one busy that is near.
   */
  maxAskingConsumers: 32,
  /** The same where the round trip is long: an eighth of that queue. */
  maxFarAskingConsumers: 512,
  /** Batches of writes that wait likewise: a few seconds of work. Further ones count as lost. */
  maxWaitingWriteBytes: 64 * MIB,
  /**
   * Published delta batches one node keeps per placement group so that a peer can ask for a lost
   * one again.
   */
  maxResendBatches: 64,
  /** Bytes of those batches, over all placement groups of a cache. */
  maxResendBytes: 64 * MIB,
  /**
   * Bytes of batches that came behind a gap and are kept until it is closed, over all peers and
   * placement groups of a cache: some seconds of heavy writes. Beyond it the oldest are dropped,
   * and fetched by further exchanges. Those end only where they are well faster than the writes.
   */
  maxGapBufferBytes: 32 * MIB,
  /**
   * Bytes a reply to an anti-entropy request may carry before the peer has to ask for the rest. As
   * many bytes of cursors or state vectors go in one request.
   */
  maxDiffReplyBytes: 4 * MIB,
  /** A peer is asked for so many before its link was measured: under two seconds at 100 KB/s. */
  firstAnswerBytes: 128 * KIB,
  /** And for no fewer than these, however slow its link is: about one block. */
  minAnswerBytes: 32 * KIB,
  /**
   * Memory for the decoded blocks of one transfer, about: a faulty peer could send for ever. That
   * is eight million retail records in one shard. A larger shard gets no new replica.
   */
  maxTransferBytes: 2048 * MIB,
  /** How often one exchange begins a transfer in blocks. Then it fails, and the next one tries. */
  maxTransferStarts: 2,
  /** Passes of a transfer in a row that gain nothing on the writers: fewer may be a burst. */
  maxVainPasses: 4,
  /** A larger diff is fetched after the other placement groups, or beside their repairs. */
  maxPromptDiffBytes: 4 * MIB,
  /**
   * Trips of one round for symbols of the sketch. Under heavy writes no number of them may do: the
   * next trip asks for the value of each shard.
   */
  maxSymbolTrips: 3,
  /** Elements of all state vectors that a peer tries to save a second trip: a millisecond. */
  maxGuessedVectorElements: 4096,
  /** The last repairs that the status of a cache lists. */
  maxRepairNotes: 16,
  /**
   * Questions that wait for the limits of repair. A cache has about three for each peer that it
   * lacks something of. A further one fails, and a later heartbeat has it asked again.
   */
  maxRepairWaiters: 4096,
  /** Transfers that broke off and are kept, to go on later: each may have most of a shard. */
  maxBrokenTransfers: 4,
  /** Small diffs or batches that a repair merges at once: a quarter of the largest delta ... */
  maxMergedAtOnceBytes: 128 * KIB,
  /** ... and so many of them, since each may open a shard. */
  maxMergedAtOnce: 32,
  /** Entries, claims or keys in one step of long work (steps.ts): a millisecond or two. */
  maxItemsPerStep: 512,
  /** Steps in one turn of the event loop, also where the clock stands still. */
  maxStepsPerTurn: 256,
  /**
   * Items of one request between nodes or to one: shards, placement groups, committed cursors, keys
   * of a get.
   */
  maxItemsPerRequest: 4096,
  /**
   * Questions that are asked at a time to find nodes that are not heard. A search takes about 25
   * for each node that is heard. More at a time end it sooner, and load the connection more.
   */
  maxPresenceQuestions: 64,
  /**
   * Cursors of one commit, and of one delta batch: whoever gets them joins them in one turn, in 5
   * to 10 ms.
   */
  maxCursorsPerCommit: 512,
  /** Cursors of one call that are on their way at once. It has its usual time for each so many. */
  maxCursorsInFlight: 2048,
  /**
   * Shards whose tombstones are looked at in one go: a request to each replica, then a walk over
   * their records.
   */
  maxShardsPerCollection: 64,
  /**
   * Incarnations a shard may list before it looks for some that own nothing live. Each costs 10
   * bytes in every cursor.
   */
  maxIdleIncarnations: 16,
  /**
   * Incarnations a shard lists so that consumer groups which have not read them to their end need
   * not start over. Above that they do: each costs every cursor of the shard 10 bytes.
   */
  maxWaitingIncarnations: 256,
  /**
   * Ended incarnations that may own entries of a shard. Beyond, the smallest are taken over.
   * Fewer make cursors shorter, and give consumers unchanged records more often.
   */
  maxEndedIncarnations: 24,
  /** The speed of the takeovers of a cache: a third of a slow link. */
  maxTakeoverBytesPerMs: 333,
  /** Entries that the copies of one delta are held against: an element may have one per life. */
  maxTakeoverMeetings: 4096,
  /** The speed of the scrub of a cache. An entry counts for 128 bytes more than it has. */
  maxScrubBytesPerMs: 16 * KIB,
  /** Sums of one shard, of 8 bytes each. With more, fewer of them are spoilt by writes. */
  maxScrubBuckets: 16_384,
  /** Records that are written during one pass of the scrub: it looks at them in one turn. */
  maxScrubMovedKeys: 4096,
  /** Passes over a shard in one comparison. Then the status says that it was not compared. */
  maxScrubAttempts: 8,
  /** Records of a shard that count as copies by themselves. With more, all its records do. */
  maxCopiedKeys: 64,
  /** Records that the scrub replaces in one turn. */
  maxMendedRecords: 256,
  /** So many retired incarnations become one element of state vectors, the last era among them. */
  membersPerEra: 17,
  /**
   * Eras whose members a shard remembers: 8,192 incarnations, in 60 KB of its floor. A store that
   * was away for longer brings its old entries as new ones, against which only graves hold.
   */
  maxEras: 512,
  /**
   * Deleted names that a shard remembers after their tombstones were dropped, 31 bytes each with
   * their share of the sketch. Each fold writes them all, and each collection copies them. An event
   * that is older than a forgotten one may be refused (SPEC E28).
   */
  maxGravesPerShard: 16_384,
  /**
   * So many of them stay whatever their age, where there is room. Only a grave holds against the
   * writes of a node that returns, or of a salvage.
   */
  minGravesPerShard: 1024,
  /** Bytes of those, for all shards of a cache in equal shares: 577 names each of 30,000 shards. */
  maxGraveBytes: 512 * MIB,
  /** Removals from sets that a shard remembers after they were dropped, about 20 bytes each. */
  maxRemovalGraves: 1024,
  /**
   * Tombstones of a shard that wait for replicas and consumers which have not seen them, at 200 to
   * 300 bytes each; four for each record where that is more. The oldest go first, and who has not
   * seen them reads the shard anew. A consumer that was left for good, or a replica that never
   * comes, would fill the memory with them.
   */
  maxWaitingTombstones: 10_000,
  /** Leaving placement groups one step of hand-over looks at: each costs its owners a request. */
  maxHandOversPerStep: 32,
  /**
   * How often a holder is asked in one step for what it published while a placement group was
   * fetched: each answer leaves what came during one trip. The next step goes on.
   */
  maxCatchUpRounds: 5,
  /** Holders that one work asks side by side: each may send maxDiffReplyBytes at once. */
  maxPeersAtOnce: 4,
  /**
   * How often the owners of a placement group are asked for the same content before it is given up
   * there: what they lack at first is on its way. The next step asks anew.
   */
  maxHandOverTries: 4,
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
  /** An answer up to this size waits for no larger one: reads of single records are such. */
  maxSmallReplyBytes: 64 * KIB,
  /**
   * Bytes of larger answers that one process hands to its connection before the last ones have
   * left. A heartbeat waits behind so many: on a link of 1 MB/s for one second, of the three after
   * which a node counts as gone.
   */
  maxReplyAheadBytes: MIB,
  /**
   * Bytes of answers that wait in one process for those before them: a dozen full pages of polls,
   * or one answer of any size. Beyond that, whoever asks is told to ask again.
   */
  maxWaitingReplyBytes: 64 * MIB,
  /** How often a part of an answer is handed over before that is given up: others fill the room. */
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
   * Members a view holds; heartbeats of more nodes than this are refused and counted. Every node
   * hears each of them twice a second.
   */
  maxMembers: 512,
  /**
   * Process lives whose last heartbeat is kept as the base of their next partial one: those of a
   * full view, and as many that have just ended.
   */
  maxBeatBases: 1024,
  /** Nodes that an error names where it says whose time it goes by: a person reads it. */
  maxNodesNamed: 8,
  /**
   * Characters that a process keeps of a name which another one has taken from it. With the id of
   * its process life behind them they are the name under which it hands over what it has.
   */
  maxLostNameChars: 50,
  /**
   * Names of silent nodes of which a process knows when their last process began, about 100 bytes
   * each. All members of a view may fall silent at once.
   */
  maxSilentNames: 512,
  /**
   * Names for which one heartbeat says when their last process began, up to 75 bytes each. Only
   * those that are about to join are told: a few nodes are replaced at a time, and the heartbeat
   * must stay one message. A hello asks so many nodes by name, or else all.
   */
  maxNamesTold: 64,
  /**
   * Writes one cache of a process may have on their way to holders, waiting for an acknowledgement.
   * Batches of them wait as long as replicas take, so they do not count as maxRequestsInFlight.
   * A write that its caller gave up counts until its batch has ended.
   */
  maxWritesInFlight: 16_384,
  /** Of one putMany. They are checked in one turn, and four such calls can be on their way. */
  maxRecordsPerCall: 4096,
  /**
   * The bytes of these writes together: where each is small the number is the bound, and thousands
   * of large ones must not fill the memory.
   */
  maxWriteBytesInFlight: 256 * MIB,
  /**
   * Memory of the writes that wait for room behind those, in one cache of a process: a burst of
   * nearly half a million small ones. Further writes reject with TOO_BUSY.
   */
  maxQueuedWriteBytes: 256 * MIB,
  /**
   * Bytes of writes that one cache of a process has on their way; the others wait for answers.
   * Heartbeats and other calls stand in line behind them, for less than a tenth of a second on one
   * machine, and most of a second at 100 Mbit/s. One batch has some 100 kB.
   */
  maxWriteBytesAhead: 8 * MIB,
  /**
   * Failed writes that the error of a flush names by their keys: enough to see what they have in
   * common. All are counted.
   */
  maxFailedKeys: 16,
  /**
   * Codes of failed writes that are told apart, by a flush and by warnings: there are about twenty,
   * and a faulty node may send any others.
   */
  maxFailureCodes: 32,
  /**
   * How often the removal of an element is dated anew because somebody added the element: once is
   * enough where clocks differ, and others may add it all the time.
   */
  maxTimesAnew: 3,
  /** How often a put that would be refused waits for later ones to overwrite it: 310 ms in all. */
  maxWaitsBeforeRefusal: 5,
  /**
   * Writes of one forwarded batch, and operations: its holder takes them in one turn, a few
   * milliseconds long.
   */
  maxWritesPerBatch: 1024,
  /**
   * Stamps that the answer to an overtaken delete names: a few megabytes for a batch at worst. A
   * delete that more writes have passed is refused as OVERTAKEN.
   */
  maxStampsAbove: 256,
  /**
   * Batches of plain puts on their way, per cache. Each other write looks for its key in all of
   * them. Further puts go the long way, as other writes do.
   */
  maxPutBatches: 64,
  /** Feeds that take turns on a record, and still coalesce: each put looks back so far. */
  maxCoalescedFeeds: 8,
  /**
   * Contexts of traced writes that a holder keeps of one record, and so links of one delivery. The
   * last ones stay: a hot key would otherwise fill the memory of all others.
   */
  maxTracesPerRecord: 8,
  /** The same for all records of a cache. At least the last half of them is there. */
  maxTraceNotes: 65_536,
  /** Contexts that a holder takes between two flushes: they travel with one batch of deltas. */
  maxTracesPerFlush: 8192,
  /** Contexts that a consumer remembers having given out, while it is behind in their shards. */
  maxGivenTraces: 16_384,
  /** Links of the span of a batch. The SDKs of OpenTelemetry keep as many by default. */
  maxLinksPerSpan: 128,
  /**
   * A peer is asked a second time for missing batches of deltas, while no answer comes, only if
   * they are at most so many: then a lost message is made up for soon, and a peer that is busy does
   * not send much twice.
   */
  maxBatchesToRepeat: 16,
  /**
   * Writers that a holder remembers, so that a copy of a batch does nothing; each cache of a
   * process counts. Fewer write to one node within a minute. A further one gets no answer until
   * there is room.
   */
  maxRememberedWriters: 65_536,
  /**
   * Writes of one process to one record, on their way, that an event is compared with. Where there
   * are more, it waits for them without a comparison, which would take longer.
   */
  maxComparedWrites: 64,
  /**
   * Writers who wait for other replicas to confirm, per cache: as many as four processes may have
   * on their way (maxWritesInFlight).
   */
  maxAckWaiters: 65_536,

  /**
   * Deltas a shard may have in its store before they are folded into a snapshot, whatever their
   * size. A large shard may have more (storage/write-behind/tail-sizes.ts).
   */
  maxStoredDeltas: 512,
  /**
   * Deltas of a shard are folded into its snapshot when they outgrow it, but never for fewer bytes
   * than this. Every shard may have so many bytes of deltas, and among many shards twice as many.
   */
  minStoredDeltaBytes: 8 * KIB,
  /** The same for a shard that only grows, by large deltas: its fold would drop nothing. */
  minGrowingTailBytes: 512 * KIB,
  /**
   * Bytes of deltas that are folded and still in a store. Beyond, they are at most twice those
   * that are not: what is needed of the rows that hold them is copied together.
   */
  minDeadDeltaBytes: 4 * MIB,
  /**
   * Shards whose folds one flush works on: writers wait for the flush. With 8, the folds of 4,200
   * shards fell behind their writers, and the file was twice as large.
   */
  maxSnapshotsPerFlush: 32,
  /**
   * Bytes of a block of a snapshot; a larger entry is a block by itself. The driver reads no part
   * of a blob, so a get from disk reads so many. A fold makes a block in about a millisecond.
   */
  maxBlockBytes: 64 * KIB,
  /** Bytes waiting to be stored at which a fold waits too: durable writes stand behind them. */
  maxFoldAheadBytes: MIB,
  /** Blocks and key pages after which a page of changes from disk ends: each takes up to 0.6 ms. */
  maxBlockLooksPerPage: 64,
  /**
   * Records in an excerpt of a cold shard, and entries or claims of one of them. An excerpt is made
   * in one turn, at about 3 µs for each. For more the shard is hydrated.
   */
  maxExcerptItems: 1024,
  /**
   * A cold shard that takes up to so much in memory, or an eighth of the budget, is read whole for
   * a scan or for upkeep. A larger one is read in passes, which take longer.
   */
  minGuestBytes: 4 * MIB,
  /** Scans and exports of such larger shards at a time. A further one has its shard hydrated. */
  maxKeyWindows: 4,
  /** Calls and deltas of a cache that wait for cold shards: twice what a writer has under way. */
  maxColdWaits: 32_768,
  /** Bytes of the deltas of peers among them. Others are left out, and are repaired later. */
  maxColdWaitBytes: 16 * MIB,
  /**
   * Excerpts that a cache reads at once for calls, and as many for each answer to a peer. A commit
   * waits behind one read of each.
   */
  maxColdReads: 16,
  /** Shards that a cache hydrates at once. Half of the places are kept for callers that wait ... */
  maxHydrations: 16,
  /** ... and none begins beside others of so many bytes in memory: no budget has seen them yet. */
  maxHydratingBytes: 16 * MIB,
  /**
   * Deltas in the tail of a cold shard, or one for each KiB of its snapshot. A get reads the row of
   * each, in about 30 µs.
   */
  maxColdDeltas: 32,
  /** Tail or late blocks with which a shard is spilled: its first get reads them, in 10 ms. */
  maxLeavingTailBytes: 256 * KIB,
  /** A shard of more is not spilled for being idle: the next scan or query would time out. */
  maxIdleShardBytes: 64 * MIB,
  /** Deltas in all tails from which a calm node folds them: a start takes 10 µs for each. */
  maxCalmDeltas: 8192,
  /** Tails that a node looks at each second. To fold so many small shards takes most of it. */
  maxSweptTails: 2048,
  /** A start checks and reads all of a store up to this size, in about a second. Else rows only. */
  maxCheckedStoreBytes: 8 * MIB,
  /**
   * Bytes beyond the memory budget, or a tenth of that, at which writers are slowed. At eight times
   * as many, writes are refused while the store fails.
   */
  minPressureBytes: 4 * MIB,
  /** Fields with claims that a snapshot names. With more it says that any field may have some. */
  maxClaimedFields: 64,
  /** Bytes of deltas waiting to be stored; a writer that outruns the disk is made to wait here. */
  maxUnstoredBytes: 64 * MIB,
  /**
   * Bytes that a store is given at a time: SQLite writes them in about 10 ms, which a setting
   * may have to wait. A blob that is larger goes by itself. A page that is read back has as many.
   */
  maxCommitBytes: 512 * KIB,
  /**
   * Snapshots and cursors that a store is given at a time, for the same reason: each lies on a page
   * of its own, and costs SQLite 0.14 ms.
   */
  maxCommitBlobs: 128,
  /**
   * Damaged blobs, and blobs behind them, that a store keeps for salvage. The oldest go first. They
   * take no more space than before they were damaged. All that a start sets aside comes on top.
   */
  maxQuarantinedBlobs: 1024,
  /**
   * Pages (of 4 KiB) of write-ahead log after which they are moved into the database, as one
   * piece of work: 7 ms with its fsyncs. A store on its thread takes four times as many at once.
   */
  maxWalPages: 250,
  /**
   * A write-ahead log that one large batch made longer than this is cut back once its pages are in
   * the database.
   */
  maxIdleWalBytes: 16 * MIB,
  /**
   * Pages that SQLite keeps of each store, beside the memory budget: those of a commit, and the
   * inner ones of its tables. The system caches the others. The driver's default is 16 MB.
   */
  maxStoreCacheBytes: 2 * MIB,
  /**
   * Bytes on its disk that a store keeps free for the roster: that has to be written down also when
   * nothing else can be. It has hundreds of kilobytes in the largest cluster (maxRosterStores).
   */
  spareDiskBytes: MIB,
  /**
   * The list of the pages that changed during a backup (ADR 58): a million of them, or 2 to 4 GiB.
   * A store removes a longer one, because the backup may have been killed.
   */
  maxTrailBytes: 8 * MIB,
  /** Passes in which a backup catches up with its node. One that is faster needs a few. */
  maxCopyPasses: 64,
  /** Passes among them that copy all pages, because the changed ones are not known. */
  maxWholeCopies: 4,
  /** Bytes of a pass between two fsyncs. One fsync of 1 GB kept the node's commits for 0.7 s. */
  maxUnsyncedCopyBytes: 32 * MIB,
  /** Longest tails, or findings, that a `store` command lists for a cache: they fit a screen. */
  maxStoreReportItems: 10,

  /** Records one poll returns at most: the consumer has them all in memory at once. */
  maxPollLimit: 10_000,
  /** Shards one poll or scan names: enough to fill a batch from many nearly quiet shards. */
  maxShardsPerPoll: 256,
  /** Shards of an unproven holder that a consumer asks for again at any hint: one short poll. */
  maxUnsureAtHint: 16,
  /** Bytes of cursors in one poll request: to read them takes its holder 20 ms at most. */
  maxPollCursorBytes: 128 * KIB,
  /** Bytes of records in one poll reply: it ends early rather than growing past this. */
  maxPollReplyBytes: 4 * MIB,
  /**
   * Many consumers of one process share maxPollReplyBytes between their polls. Each gets this much
   * at least: some hundred records.
   */
  minPollReplyBytes: 64 * KIB,
  /** A larger record has a poll reply of its own: no others wait for its way, or fail with it. */
  largeRecordBytes: 512 * KIB,
  /** Bytes of records in the first reply of a node. Later ones follow the speed of the link. */
  firstReplyBytes: 256 * KIB,
  /**
   * Entries that a poll passes because they bring its reader nothing new: about 5 ms. Then the page
   * ends, and may be empty.
   */
  maxPassedPerPoll: 20_000,
  /**
   * The newest waiting entries of a shard that are hashed and sorted for a page of a slow reader
   * (SPEC C5), and as many from elsewhere: a few milliseconds. The walk still comes to the others.
   */
  maxRotatedEntries: 4096,
  /** Lookups of known keys (SPEC C35). Together they outlast the replacement of a holder. */
  maxGoneKeyAttempts: 3,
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
  /**
   * Keys an index leaves for later. A key that is written over and over meanwhile costs the index
   * one update. A query waits for all these keys, for a few milliseconds.
   */
  maxUnindexedKeys: 256,
  /** Fields one query has conditions on: each is checked for every candidate. */
  maxQueryConditions: 32,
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
   * Records that a node looks at in one shard for one page of a scan or query: the page ends there.
   * Nothing else runs meanwhile: about 5 ms, twice that where the shard has
   * 100,000 records, and 30 ms before the code has run a few times.
   */
  maxQueryCandidates: 2500,
  /**
   * Records that a query looks at before other work has a turn. The shard in which it comes to so
   * many is its last one in that turn, and may add maxQueryCandidates and maxUnindexedKeys.
   */
  maxQueryRecordsPerTurn: 500,
  /**
   * Keys of one shard that a page goes through, in a millisecond or two. Beyond so many they are
   * put in order for all pages (query/key-order.ts).
   */
  maxKeysPerPage: 8192,
  /** Takes the place of maxQueryCandidates where keys are in order: more pages cost little. */
  maxOrderedCandidates: 500,
  /**
   * Records of a page that a scan or query hands to its caller between two looks at the clock.
   * Nothing else runs while the caller's loop works on them.
   */
  maxRecordsPerPiece: 250,
  /**
   * Consumers, and consumer groups of a cache, one status lists: a person reads it, and a scrape of
   * metrics has a line for each. Shards or placement groups that one event of a consumer names.
   */
  maxStatusItems: 256,
  /**
   * After a look at the lag of consumer groups, a node rests so many times as long as the look
   * took. So looks are under way for a twentieth of the time at most, however much waits.
   */
  lagRestFactor: 19,
  /** Connections to the port of the metrics. Each takes a file, which the stores need too. */
  maxMetricsConnections: 256,
  /** Of one request to that port. Node.js takes 16 KiB of headers, and a body has 8 KiB at most. */
  maxHttpRequestBytes: 64 * KIB,
  /** Bytes of a request that are parsed at a time. They hold 28 of the shortest requests. */
  httpPieceBytes: 512,
  /** Reads of records and actions that a dashboard has under way. Each may load a cold shard. */
  maxDashboardCalls: 8,
  /**
   * As lagRestFactor, for the looks of a dashboard. A person waits for these, and they end when
   * that person leaves.
   */
  dashboardRestFactor: 9,
  /** Records that a dashboard follows at a time. Each is a watch, and keeps a connection. */
  maxDashboardStreams: 16,
  /** The body of an action: a few names, and a key. */
  maxDashboardBodyBytes: 8 * KIB,
  /** Nodes that a dashboard asks in one interval. It asks those of a larger cluster less often. */
  maxDashboardNodes: 32,
  /** Keys that a node counts for a heat map. It finds each key with over 1/1024 of its writes. */
  maxHotKeyCounters: 1024,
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
  /** Questions to holders for one such page. Empty shards would else keep it waiting. */
  maxDashboardScans: 64,
  /** Fields of a record that a dashboard shows. A list of records has a tenth of them. */
  maxDashboardFields: 200,
  /** Characters of a value that a dashboard shows. A list of records has a tenth of them. */
  maxDashboardValueChars: 1000,
  /** Points of the fine history of a dashboard, and of the lag of one consumer group. */
  maxRecentPoints: 300,
  /** Points of its coarse history: a day of minutes. */
  maxDayPoints: 1440,
  /**
   * Incarnations of one import, 10 bytes each in every cursor: enough for three consumer groups
   * that each stand elsewhere. Beyond them, groups are given records again that they had seen.
   */
  maxImportLives: 8,
  /** Shards named in one hint, about 3 bytes each; more make several hints. */
  maxShardsPerHint: 8192,

  /**
   * Bytes of one row the command line reads. It holds the largest entry with all its quoting; a
   * quote left open costs no more.
   */
  maxRowBytes: MIB,
  /** Columns of a CSV: as many as a spreadsheet has. */
  maxCsvColumns: 16_384,
  /** Characters at the start of a CSV that decide the types of its columns. They are held. */
  maxCsvSampleCharacters: MIB,
  /** Bytes of a line of an export: the largest entry, where JSON takes 16 bytes for each of it. */
  maxExportLineBytes: 4 * MIB,
  /**
   * Rows that `ingest` has handed over and that are not confirmed yet: half of maxWritesInFlight,
   * so none waits in the cache for their number; if one would for their bytes, `ingest` waits.
   */
  maxUnconfirmedRows: 8192,
  /**
   * Consumers of one `consume --until-idle`. Each lost connection takes another one, and a link
   * that is lost more often than once in the idle time would keep a script waiting for ever.
   */
  maxUntilIdleRounds: 5,
  /** Events that a sink keeps under overload, by default: about a second of a firehose. */
  maxWaitingEvents: 131_072,
  /** Their keys and rows. Events may be a thousand times as large as usual. */
  maxWaitingEventBytes: 64 * MIB,
  /** Of a sink, by default. They pass a link of 1 MB/s within the time of one attempt. */
  maxEventBytesInFlight: 2 * MIB,
  /** Different warnings of one ChangeCapture. Each is remembered, so that it comes once. */
  maxCaptureWarnings: 10_000,
  /** Keys whose last time a sink remembers while it copies a cache. It may keep twice as many. */
  maxCopyTimes: 65_536,
  /** A Source sends a mark behind so many, by default. A database sink holds them all at once. */
  maxRecordsPerMark: 10_000,
  /** A database sink begins with transactions of so many records, and shrinks none below that. */
  minRecordsPerTransaction: 16,
  /** A database sink that holds more takes it that a step of its pipeline drops the marks. */
  maxItemsWithoutMark: 2_000_000,
  /** Items that an AsyncMap works on at once, by default: four full questions to a holder. */
  maxOpenItems: 1024,
  /** Requests of one requester that wait for their answers. Each begins with a write. */
  maxOpenRequests: 8192,
  /** Text that a file sink gathers for one write. */
  maxFileChunkCharacters: 64 * 1024
})

export type Limits = { readonly [name in keyof typeof usual]: number }

/** Of the id of a process life: 32 bits, in base 36. */
const LIFE_CHARS = 7

/** The one bound that is a share; the others are whole numbers. */
const SHARE = 'maxHoleShare'

/** The bounds that are whole numbers. */
const COUNTS = Object.keys(usual).filter(name => name !== SHARE)

/** The bounds of every node, client and tool that is given no others; frozen. */
export const limits: Limits = Object.freeze(usual)
assertLimits(limits)

/**
 * The usual bounds with some of them replaced. Use the same ones for all nodes and clients of a
 * cluster: a node refuses what another one wrote under larger bounds.
 * @param overrides whole numbers from 1 up; maxHoleShare lies between 0 and 1
 * @throws TypeError naming the bound that cannot be, or the relations that would be broken
 */
export function limitsWith (overrides: Partial<Limits>): Limits {
  if (!isPlainObject(overrides)) {
    throw new TypeError(`limitsWith takes an object of bounds, got ${describe(overrides)}`)
  }
  const chosen = { ...limits, ...overrides }
  assertLimits(chosen)
  return Object.freeze(chosen)
}

/**
 * Values that a bound can have, and relations that must hold between bounds.
 * @throws TypeError naming the bound that cannot be, or the relations that do not hold
 */
export function assertLimits (l: Limits): void {
  assertBounds(l, COUNTS)
  for (const name of Object.keys(l)) {
    if (!Object.hasOwn(usual, name)) throw new TypeError(`limits.${shortened(name)} is not a bound`)
  }
  const broken = [
    [l.maxHoleShare > 0 && l.maxHoleShare < 1 && l.maxSlotsPerChunk >= 2,
      'a chunk must have room for entries, and holes in it an end'],
    [
      maxOverheadBytes(l) + l.maxSequencedBytes +
        l.maxClaimsPerEntry * (l.maxElementLength * 3 + l.maxFieldNameBytes + 64) <=
      l.maxEntryBytes,
      'an entry must hold its key, and as many claims as it may make'
    ],
    [l.maxEntryBytes * 2 <= l.maxDeltaBytes, 'a delta must hold an entry of the largest size'],
    [l.maxDeltaBytes + l.maxBatchOverheadBytes <= l.maxPartBytes,
      'a delta and what its batch adds must fit into one part of a message'],
    [l.maxUpdateBytes + l.maxDiffReplyBytes <= l.maxWholeMessageBytes,
      'the largest update must fit into one message'],
    [l.maxEntryBytes * 4 <= l.maxRecordBytes, 'a record must hold several entries'],
    [l.maxRecordBytes * 2 + l.maxPollReplyBytes <= l.maxWholeMessageBytes,
      'an answer must hold a record that two holders have filled'],
    [l.maxKeyBytes * 8 <= l.maxEntryBytes, 'a key must be small beside its entry'],
    [l.maxPartialBytes >= l.maxWholeMessageBytes, 'the parts of one message must find room'],
    [l.maxBeatBases > l.maxMembers, 'each member and the node itself need a base for heartbeats'],
    [l.maxGroups <= l.maxShards, 'a placement group must hold at least one shard'],
    [l.maxEntryBytes * 2 <= l.maxRowBytes,
      'a row must hold an entry of the largest size, with every character of it a doubled quote'],
    [l.maxEntryBytes <= l.maxPollReplyBytes, 'a poll reply must hold at least one record'],
    [l.maxKeysPerGet <= l.maxItemsPerRequest,
      'a request must have room for all the keys it may ask for'],
    [l.maxShardsPerCollection <= l.maxItemsPerRequest,
      'a request must have room for all the shards of a collection'],
    [l.maxCursorsPerCommit <= l.maxItemsPerRequest,
      'a request must have room for all the cursors of a commit'],
    [l.maxQueryBytes < l.maxPartBytes, 'a query must fit into one part of a message'],
    [l.maxIncarnationsPerShard <= l.maxKnownIncarnations,
      'a shard has seen every incarnation that it lists'],
    [l.membersPerEra >= 2 && l.membersPerEra * 32 <= l.maxDeltaBytes,
      'an era must shorten a state vector, and fit into a delta'],
    [l.maxQuarantinedBlobs > l.maxStoredDeltas,
      'the quarantine must hold everything a small shard has stored'],
    [l.idMemoryMs > intervals.maxCallTimeoutMs,
      'an id must be remembered for longer than a call may take'],
    [l.maxWriteBytesAhead + l.maxReplyAheadBytes <= l.maxUnflushedBytes / 2,
      'writes and answers must leave a connection room for heartbeats'],
    [l.maxRosterStores > l.maxMembers, 'every member of a view has a store on the roster'],
    [l.maxSilentNames >= l.maxMembers, 'all members of a view may fall silent at once'],
    [l.maxLostNameChars + 1 + LIFE_CHARS <= MAX_NAME_CHARS,
      'a part of a name, with the id of a process life behind it, must be a name'],
    [l.maxResendBatches >= 2, 'the resend ring must hold the batch before the last one'],
    [
      l.minMessageBytes <= l.maxPartBytes && l.maxParts < 2 ** 16 &&
      l.maxWholeMessageBytes * 1.01 <= l.minMessageBytes * l.maxParts,
      'the largest message must fit into as many of the smallest ones as it may be cut into'
    ]
  ].filter(([holds]) => holds !== true).map(([, rule]) => rule)
  if (broken.length > 0) throw new TypeError(`limits contradict each other: ${broken.join('; ')}`)
}
