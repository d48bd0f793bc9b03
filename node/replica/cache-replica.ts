/**
 * Assembles one cache on one node, given its open store. It loads the stored shards, connects
 * storage to replication, reports the status, and shuts both down.
 */
import { runAllSteps, runAllStepsInOrder } from '../../engine/async/concurrency.js'
import { settledWithin } from '../../engine/async/timers.js'
import { dropOldest } from '../../engine/base/collections.js'
import type { HybridClock } from '../../engine/base/hlc.js'
import * as v from '../../engine/checks/schema.js'
import { StoreError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock, Ports, Timers } from '../../engine/ports.js'
import type { IndexDeclaration } from '../../engine/query/query.js'
import { timeSlicerOf, type Steps, type TimeSlicer } from '../../engine/time-slices.js'
import type { Topology } from '../../engine/topology/topology.js'
import { HintPublisher } from '../../pubsub/hints.js'
import type { CacheStatus } from '../../pubsub/protocol/status.js'
import { DEAD_LETTER_CACHES, DeadLetterCaches,
  ReplayQueue } from '../../pubsub/server/dead-letters.js'
import type { CacheContext } from '../../replication/contexts.js'
import { unknownRoster } from '../../replication/groups/roster-state.js'
import { CopySources } from '../../replication/maintenance/scrub-comparison.js'
import { Splits, type SplitParts } from '../../replication/maintenance/splits.js'
import type { CacheStats } from '../../replication/membership/heartbeat.js'
import { ReplicaChanges } from '../../replication/rebalance/member-watch.js'
import type { SalvagedShard } from '../../replication/repair/salvage.js'
import { Replicator } from '../../replication/replicator.js'
import type { KnownByShard } from '../../storage/residency.js'
import type { ShardSetContext } from '../../storage/shard-set-context.js'
import { ShardSet } from '../../storage/shard-set.js'
import type { ColdShards } from '../../storage/spilling/cold-shards.js'
import type { MemoryBudget } from '../../storage/spilling/memory-budget.js'
import { readBack, readStartupMetadata,
  type StartupMetadata } from '../../storage/spilling/startup.js'
import { ANY_SHARD, BACKUP, COPIED, DAMAGED, REPLICAS, ROSTER, SPLITS, type Store,
  type StoredSetting } from '../../storage/store.js'
import { Persister } from '../../storage/write-behind.js'
import { drawIncarnation } from '../context.js'
import type { OnMillpondEvent } from '../events.js'
import { HEARTBEAT_WINDOW_MS, RecordCounts, ShardHeat, STATUS_WINDOW_MS, Traffic } from './stats.js'

/*
 * Carries the damage that a store has found over to the roster, which decides what may be served.
 *
 * Once damage is quarantined, the store looks intact. So a SQLite store writes a marker (DAMAGED)
 * in the same transaction. The marker stays until a restart is safe without it: either each marked
 * shard was stored again from memory, or the stored roster records its placement group as damaged.
 */

export interface DamageMarkerParts {
  readonly store: Store
  readonly topology: Topology
  /** Whether the shard has yet to be read back, or to be stored again. */
  readonly isBeingRepaired: (shard: number) => boolean
  /** Resolves when everything that was passed to the store is durable. */
  readonly synced: () => Promise<void>
}

class DamageMarker {
  readonly #parts: DamageMarkerParts
  /** Shards that were reported as damaged, and may be in the marker. */
  readonly #shards = new Set<number>()
  #reports = 0
  #isLoaded = false
  #isRosterSaved = true

  constructor (parts: DamageMarkerParts) {
    this.#parts = parts
  }

  /** Only a store with a quarantine keeps a marker. */
  get #isKept (): boolean {
    return this.#parts.store.quarantined !== undefined
  }

  reported (shard: number): void {
    this.#shards.add(shard)
    this.#reports++
  }

  /**
   * Call it once the store is loaded.
   * @param record writes the placement groups that have lost records into the roster
   * @throws StoreError
   */
  handOver (record: (groups: number[]) => void): void {
    const { store, topology } = this.#parts
    const marked = this.#isKept
      ? (store.getMeta(DAMAGED) ?? '').split(',').filter(it => it !== '')
      : [...this.#shards]
    this.#shards.clear()
    // The shard number itself may be damaged.
    const isAny = marked.some(it => it === ANY_SHARD || !topology.knows(Number(it)))
    const groups = isAny ? topology.allGroups() : marked.map(it => topology.groupOf(Number(it)))
    record([...new Set(groups)])
    this.#isLoaded = true
    if (marked.length > 0) this.#clear()
  }

  /** Wraps each save of the roster. */
  savingRoster (save: () => void): void {
    const hadFailed = !this.#isRosterSaved
    this.#isRosterSaved = false
    save()
    this.#isRosterSaved = true
    if (hadFailed && this.#shards.size === 0) this.#clear()
  }

  /** Call it after each commit of the store. */
  committed (): void {
    const { isBeingRepaired, synced } = this.#parts
    if (this.#shards.size === 0 || !this.#isLoaded) return
    if (this.#shards.values().some(isBeingRepaired)) return
    const reports = this.#reports
    this.#shards.clear()
    void synced().then(() => {
      if (reports === this.#reports) this.#clear()
    }, () => {}) // the persister reports a commit that fails
  }

  #clear (): void {
    const { store } = this.#parts
    if (!this.#isKept || !this.#isLoaded || !this.#isRosterSaved) return
    try {
      if ((store.getMeta(DAMAGED) ?? '') !== '') store.setMeta(DAMAGED, '')
    } catch {
      // A leftover marker is safe: the next start treats those placement groups as damaged again.
    }
  }
}

/* Connects a split or merge to the parts of the replica that it affects (SPEC R61). */

function splitPartsOf (
  { shards, roster, recovered, maintenance, regions }: Replicator,
  kept: StoredSetting,
  cold: ColdShards | undefined
): SplitParts {
  return {
    shards,
    kept,
    away: () => roster.absent.map(({ node }) => node),
    onNumbers: numbers => cold?.account.extendTo(numbers),
    onSplit: () => {
      recovered.followSplit()
      maintenance.scrub.followSplit()
      regions?.followSplit()
    }
  }
}

/*
 * Maps the incarnation ids in entries to node names (SPEC W9). An id changes with each restart, so
 * every node saves the names in its store: those of its own ids, and those of the peers that it has
 * seen. The names are only for display, so losing them costs no data.
 */

/** The name of the setting in the store. */
const WRITERS = 'writers'

/** A save blocks the event loop, and new ids of shards may keep coming for a while. */
const SAVE_GAP_MS = 10_000

const NamesById = v.array(v.tuple([v.number(), v.string()]))
const SavedWriterNames = v.object({ processes: NamesById, shards: NamesById })

class WriterNames {
  /** The ids of processes, the oldest first. */
  readonly #processes = new Map<number, string>()
  /**
   * Ids that this node drew for single shards, such as one that it handed over and later took back.
   * They have a separate bound, so that they cannot evict the ids of processes.
   */
  readonly #shards = new Map<number, string>()
  #isSaved = true
  #nextSaveMs = -Infinity

  constructor (
    private readonly kept: StoredSetting,
    private readonly clock: Clock,
    private readonly limits: Limits
  ) {
    try {
      const { processes, shards } = v.parse(SavedWriterNames, JSON.parse(kept.read() ?? ''))
      for (const [id, name] of processes) this.#processes.set(id, name)
      for (const [id, name] of shards) this.#shards.set(id, name)
    } catch {
      // A new store has no names, and damaged ones must not keep the node from starting.
    }
  }

  nameOf (id: number): string | undefined {
    return this.#processes.get(id) ?? this.#shards.get(id)
  }

  addProcess (id: number, name: string): void {
    if (this.#processes.has(id)) return
    this.#add(this.#processes, id, name)
    this.#nextSaveMs = -Infinity
  }

  /** Records an id under which this node has written. */
  addOwn (id: number, name: string): void {
    if (this.nameOf(id) === undefined) this.#add(this.#shards, id, name)
  }

  #add (names: Map<number, string>, id: number, name: string): void {
    names.set(id, name)
    dropOldest(names, this.limits.maxWriterNames)
    this.#isSaved = false
  }

  /** Call it before each commit, so that a stored entry has a stored name. */
  save (): void {
    if (this.#isSaved || this.clock.monotonicMs() < this.#nextSaveMs) return
    try {
      this.kept.write(
        JSON.stringify({ processes: [...this.#processes], shards: [...this.#shards] })
      )
      this.#isSaved = true
      this.#nextSaveMs = this.clock.monotonicMs() + SAVE_GAP_MS
    } catch {
      // The commit reports the failing store, and the next commit calls `save` again.
    }
  }
}

export interface CacheReplicaParts {
  readonly store: Store
  readonly clock: HybridClock
  /** The fields that queries can ask for. */
  readonly indexes: IndexDeclaration
  /** The incarnation id of new entries. Default: that of this process. */
  readonly writer?: number | undefined
  /**
   * The node's budget. Undefined if the store is in memory, because eviction would free nothing.
   */
  readonly budget?: MemoryBudget | undefined
}

/** The replication context, with a listener that also receives storage events. */
export interface CacheReplicaContext extends CacheContext {
  readonly onEvent: OnMillpondEvent
}

/**
 * How long a closing node waits for a store to write what is left and close, before closing fails
 * with an error that names the store. It is longer than a full buffer takes on a slow disk, and
 * shorter than the 30 s that supervisors commonly allow.
 */
const STORE_CLOSE_TIMEOUT_MS = 12_000

export class CacheReplica {
  readonly replicator: Replicator
  readonly replicaChanges: ReplicaChanges
  readonly splits: Splits
  readonly deadLetterCaches: DeadLetterCaches
  readonly replays: ReplayQueue
  readonly heat: ShardHeat
  readonly writers: WriterNames
  readonly #traffic: Traffic
  readonly #counts: RecordCounts
  readonly #store: Store
  readonly #persister: Persister
  readonly #damage: DamageMarker
  readonly #sources: CopySources
  readonly hints: HintPublisher
  readonly #limits: Limits
  readonly #incarnation: number
  readonly #cache: string
  readonly #clock: Ports['clock']
  readonly #timers: Timers
  readonly #turns: TimeSlicer
  #metadata: Promise<StartupMetadata | null> | undefined
  #cold: ColdShards | undefined
  #loaded: KnownByShard = new Map()

  constructor (
    context: CacheReplicaContext,
    { store, clock, indexes, budget, writer }: CacheReplicaParts
  ) {
    const { cache, topology, self, limits, ports, timing, onEvent } = context
    const incarnation = writer ?? self.incarnation
    this.#store = store
    this.#limits = context.limits
    this.#incarnation = incarnation
    this.#cache = cache
    this.#clock = ports.clock
    this.#timers = ports.timers
    this.#turns = timeSlicerOf(ports)
    const persister = this.#persister = new Persister({
      store: {
        commit: batch => {
          this.splits.save()
          this.writers.save()
          return store.commit(batch)
        }
      },
      isReadBack: context.store.durable,
      timers: ports.timers,
      turns: this.#turns,
      limits,
      storeIntervalMs: timing.storeIntervalMs,
      meter: context.metering?.of(cache).storeCommit,
      onEvent: event => {
        if (event.type === 'store-committed') damage.committed()
        onEvent({ ...event, cache })
      }
    })
    const damage = this.#damage = new DamageMarker({
      store,
      topology,
      isBeingRepaired: shard =>
        !persister.deltaLogs.isPlain(shard) || this.#cold?.hydrating.damaged.has(shard) === true,
      synced: () => persister.synced()
    })
    this.hints = new HintPublisher(context, onEvent)
    const kept = (name: string): StoredSetting => (
      { read: () => store.getMeta(name), write: text => store.setMeta(name, text) }
    )
    const sources = new CopySources(context.store.durable ? kept(COPIED) : undefined, limits)
    this.#sources = sources
    const place = (): void => this.replicator.placeGroups()
    this.replicaChanges = new ReplicaChanges(context, kept(REPLICAS), place)
    this.splits = new Splits(context, () => splitPartsOf(this.replicator, kept(SPLITS), this.#cold))
    this.replicator = new Replicator(withinBudget(context, budget), {
      persister,
      sources,
      backupMark: kept(BACKUP),
      saveRoster: text => damage.savingRoster(() => store.setMeta(ROSTER, text)),
      createShards: given => {
        const ofShards: ShardSetContext = {
          topology,
          limits,
          clock,
          persister,
          incarnation,
          tombstoneMinAgeMs: timing.tombstoneMinAgeMs,
          store,
          drawIncarnation: () => drawIncarnation(ports),
          indexes,
          onEvent: event => {
            if (event.type === 'shard-damaged') damage.reported(event.shard)
            onEvent({ ...event, cache })
          }
        }
        const onChange = (shard: number): void => {
          if (topology.isParent(shard)) return topology.childrenOf(shard).forEach(onChange)
          this.hints.changed(shard)
          this.replicator.regions?.offers.changed(shard)
        }
        const onDelta = (shard: number, delta: Uint8Array): void => {
          this.writers.addOwn(this.replicator.shards.incarnationOf(shard), self.id)
          given.onDelta(shard, delta)
        }
        const listener = { ...given, onChange, onDelta }
        const { cold } = store
        const spilling = cold && budget &&
          { store, cold, budget, ports, idleMs: timing.shardIdleMs }
        const shards = new ShardSet(ofShards, listener, spilling)
        this.#cold = shards.cold
        return shards
      }
    })
    const { replicator } = this
    this.#counts = new RecordCounts(ports.clock, limits)
    this.#traffic = new Traffic(
      ports.clock,
      () => ({ writes: replicator.writes.taken, reads: replicator.keysRead })
    )
    this.deadLetterCaches = new DeadLetterCaches(kept(DEAD_LETTER_CACHES), limits)
    this.replays = new ReplayQueue(this.deadLetterCaches, topology, ports.clock, limits)
    this.heat = new ShardHeat(replicator, context)
    this.writers = new WriterNames(kept(WRITERS), ports.clock, limits)
    this.writers.addProcess(incarnation, self.id)
    context.membership.onHeartbeat(peer => this.writers.addProcess(peer.incarnation, peer.id))
  }

  /**
   * Starts the read-only part of `load`, so that it runs while the node listens for peers.
   * @throws StoreError
   */
  readMetadata (): void {
    this.replicaChanges.load()
    this.splits.load()
    this.#metadata = this.#cold && readStartupMetadata(this.#cold.context)
    this.#metadata?.catch(() => {}) // `load` throws it
  }

  /**
   * Loads the store, and yields so that heartbeats are handled meanwhile. Call `hold` once the
   * cluster can no longer reject this node.
   * @throws StoreError if the store cannot be read. The caller must then call `abandon`
   */
  async load (): Promise<void> {
    const { shards, roster, topology } = this.replicator
    const text = this.#store.getMeta(ROSTER)
    this.#sources.load()
    try {
      roster.load(
        text === '' ? unknownRoster(topology.allGroups(), this.#clock.wallMs()) : text
      )
    } catch (cause) {
      throw new StoreError(`the list of known stores of cache ${this.#cache} is damaged`, cause, {
        changed: 'no'
      })
    }
    if (this.#cold === undefined) return await this.#loadWhole(this.#store)
    const metadata = await (this.#metadata ?? readStartupMetadata(this.#cold.context))
    this.#metadata = undefined
    const cold = await readBack(this.#cold, metadata, store => this.#loadWhole(store))
    for (const [shard, known] of this.#loaded) cold.set(shard, known)
    this.#loaded = cold
    // Compute and cache the digests now. Otherwise the first heartbeat would compute them all in
    // one time slice.
    for (const group of shards.coldMetadata.size > 0 ? topology.allGroups() : []) {
      await this.#turns.run(() => shards.loggedRoot(group))
    }
  }

  async #loadWhole (store: Pick<Store, 'shards'>): Promise<void> {
    const { shards } = this.replicator
    const reading = shards.loading(store)
    for (;;) {
      const { done, value: shard } = await this.#turns.run(() => reading.next())
      if (done === true) return
      if (shard === null) continue
      const known = new Map(shards.known(shard))
      if (known.has(this.#incarnation)) {
        throw new StoreError(
          `incarnation id ${this.#incarnation} was used before, which happens by a chance of ` +
            'one in four billion. Start the node again',
          undefined,
          { changed: 'no' }
        )
      }
      this.#loaded.set(shard, () => known)
    }
  }

  /** Resumes the placement groups whose shards were loaded. */
  resumeGroups (): void {
    this.replicaChanges.start()
    this.#sources.restore(this.#loaded.keys())
    this.#damage.handOver(damaged => this.replicator.restore(this.#loaded, damaged))
    this.#loaded = new Map()
    this.#cold?.start()
    this.splits.start()
  }

  /** Finds damage that no read has hit yet. Placement groups may be out of sync afterwards. */
  async check (): Promise<void> {
    await this.#cold?.check()
  }

  salvage (): Promise<SalvagedShard[]> {
    return this.replicator.salvage.run(this.#store)
  }

  get unstoredBytes (): number {
    return this.#persister.unstoredBytes
  }

  /** For heartbeats. */
  get stats (): CacheStats {
    const { writesPerSecond, readsPerSecond } = this.#traffic.rates(HEARTBEAT_WINDOW_MS)
    return [writesPerSecond, readsPerSecond, this.splits.progress.parentsLeft, this.isStoreFailing,
      this.#cold?.isPressed === true]
  }

  /** Whether the last commit has failed. It is being retried. */
  get isStoreFailing (): boolean {
    return this.#persister.isFailing
  }

  /** @param maxCountAgeMs as in StatusOptions */
  *status (maxCountAgeMs = 0): Steps<CacheStatus> {
    const { shards, held, inbox, outbox } = this.replicator
    const { revision: _, ...shape } = this.replicator.shape
    const { maxStatusItems } = this.#limits
    const { totals, byGroup } = yield* this.#counts.get(this.replicator, maxCountAgeMs)
    const unreadable = yield* shards.unreadable(this.#limits)
    const consumerGroups = [...shards.cursors.consumerGroups()]
    const { readiness: { lack }, lostGroups, roster } = this.replicator
    const away = new Set(held.all.flatMap(group => roster.missing(group)).map(({ node }) => node))
    return {
      ...shape,
      ...totals,
      ...this.#traffic.rates(STATUS_WINDOW_MS),
      ...Object.keys(shards.indexes.declared).length > 0 && { indexes: shards.indexes.declared },
      ...lack === undefined ? {} : { waitsFor: lack },
      ...held.damage !== undefined && { damage: held.damage },
      ...away.size === 0 ? {} : { away: [...away].slice(0, maxStatusItems) },
      ...this.#cold === undefined ? {} : { residency: this.#cold.status },
      ...shape.history !== undefined && this.splits.progress,
      lostGroups,
      scrub: this.replicator.maintenance.scrub.status,
      lag: inbox.lag,
      ...this.replicator.exchange.progress.stats,
      repair: this.replicator.repairStats,
      ...this.replicator.regions && { regions: this.replicator.regions.status },
      unstoredBytes: this.#persister.unstoredBytes,
      ...this.isStoreFailing && { isStoreFailing: true },
      held: held.all.map(group => ({
        group,
        phase: held.phase(group) ?? 'syncing',
        owners: [...held.owners(group)],
        ...byGroup.has(group) && { records: byGroup.get(group) },
        sequence: outbox.sequence(group),
        root: shards.root(group) // includes buffered writes, as a comparison of replicas should
      })),
      consumerGroups: consumerGroups.slice(0, maxStatusItems)
        .map(([name, count]) => ({ name, shards: count })),
      unlistedConsumerGroups: Math.max(0, consumerGroups.length - maxStatusItems),
      unreadable: unreadable.slice(0, maxStatusItems)
        .map(({ shard, form: { key, field, code } }) => ({ shard, key, field, code })),
      unlistedUnreadable: Math.max(0, unreadable.length - maxStatusItems)
    }
  }

  /** Publishes the last deltas and hints, and accepts nothing more. */
  stop (): void {
    this.splits.close()
    this.heat.close()
    runAllSteps([() => this.replicator.close(), () => this.hints.close(),
      () => this.#cold?.close()])
  }

  /** Stops at once and frees its share of the memory budget. Call `abandon` next. */
  discard (): void {
    this.splits.close()
    this.heat.close()
    this.replicator.abandon()
    this.hints.abandon()
    this.#cold?.close()
    this.#cold?.account.close()
  }

  /**
   * Shuts down without notifying other nodes, for a node that never joined. The store stays open,
   * and the code that opened it must close it.
   * @throws StoreError if pending data could not be written within STORE_CLOSE_TIMEOUT_MS
   */
  async abandon (): Promise<void> {
    const endMs = this.#clock.monotonicMs() + STORE_CLOSE_TIMEOUT_MS
    await runAllStepsInOrder([
      () => this.splits.close(),
      () => this.replicator.abandon(),
      () => this.hints.abandon(),
      () => this.#cold?.close(),
      () => this.#until(endMs, this.#persister.close(), 'write its pending data')
    ])
  }

  /**
   * Makes everything durable and closes the store.
   * @throws StoreError if that fails, or takes longer than STORE_CLOSE_TIMEOUT_MS
   */
  async close (): Promise<void> {
    const endMs = this.#clock.monotonicMs() + STORE_CLOSE_TIMEOUT_MS
    await runAllStepsInOrder([
      () => this.#until(endMs, this.#persister.close(), 'write its pending data'),
      () => this.#until(endMs, this.#store.close(), 'close')
    ])
  }

  /** A hanging store must not keep the node's other stores and its connection open. */
  async #until (endMs: number, step: Promise<void>, what: string): Promise<void> {
    const leftMs = Math.max(0, endMs - this.#clock.monotonicMs())
    if (!await settledWithin(step, this.#timers, leftMs)) {
      throw new StoreError(
        `the store of cache ${this.#cache} did not ${what} within ${STORE_CLOSE_TIMEOUT_MS} ms, ` +
          `so ${this.#persister.unstoredBytes} bytes may not be stored. Check the disk`
      )
    }
    await step
  }
}

/**
 * Limits the batches that are kept for resending to a sixteenth of the memory budget, but to no
 * less than one diff reply.
 */
function withinBudget (context: CacheContext, budget: MemoryBudget | undefined): CacheContext {
  const { limits } = context
  const maxResendBytes = Math.max(
    limits.maxDiffReplyBytes,
    Math.floor((budget?.heapBytes ?? Infinity) / 16)
  )
  return maxResendBytes < limits.maxResendBytes
    ? { ...context, limits: { ...limits, maxResendBytes } }
    : context
}
